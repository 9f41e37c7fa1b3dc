package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// The files metadata.yaml omit many keys that components read, so the keys are also taken from the code.
var (
	settingsName = regexp.MustCompile(`(?i)metadata|settings|config|options|properties|credentials`)
	mapName      = regexp.MustCompile(`(?i)(props|properties|meta|metadata|\bmd|\bm)$`)
	keyName      = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_.-]*$`)
	numberType   = regexp.MustCompile(`^(u?int|float)[0-9]*$`)
)

// retryKeys are the keys of dapr/kit's retries, which components read with a prefix.
const retryKeys = "Policy Duration InitialInterval RandomizationFactor Multiplier MaxInterval MaxElapsedTime MaxRetries"

type sourceTree struct {
	root     string
	packages map[string]*sourcePackage
}

// sourcePackage is a package of the module of components.
type sourcePackage struct {
	folder  string
	imports []string
	// keys has the keys that the package reads, by their names in lower case.
	keys         map[string]*key
	transactions bool
}

type key struct {
	// names has the name and its aliases.
	names     []string
	valueType string
}

// closure returns the package and all packages of the module that it imports, directly or not.
func (tree sourceTree) closure(folder string) (all []*sourcePackage) {
	for queue := []string{folder}; folder != "" && len(queue) > 0; queue = queue[1:] {
		if tree.packages[queue[0]] == nil {
			tree.packages[queue[0]] = readPackage(tree.root, queue[0])
		}
		if next := tree.packages[queue[0]]; !slices.Contains(all, next) {
			all, queue = append(all, next), append(queue, next.imports...)
		}
	}
	return all
}

func readPackage(root, folder string) *sourcePackage {
	source := &sourcePackage{folder: folder, keys: map[string]*key{}}
	files := parseFolder(filepath.Join(root, folder))
	constants := constantsOf(files)
	for _, file := range files {
		for _, imported := range slices.Sorted(maps.Values(importsOf(file))) {
			if inner, ok := strings.CutPrefix(imported, componentsModule+"/"); ok {
				source.imports = append(source.imports, inner)
			}
		}
		for node := range ast.Preorder(file) {
			source.visit(node, constants)
		}
	}
	return source
}

func (source *sourcePackage) visit(node ast.Node, constants map[string]string) {
	texts := func(expressions ...ast.Expr) (all []string) {
		for _, expression := range expressions {
			if text, ok := literal(expression); ok {
				all = append(all, text)
			} else if text, ok := constants[identifier(expression)]; ok {
				all = append(all, text)
			}
		}
		return all
	}
	switch node := node.(type) {
	case *ast.TypeSpec:
		if fields, ok := node.Type.(*ast.StructType); ok {
			for _, field := range fields.Fields.List {
				source.addField(field, settingsName.MatchString(node.Name.Name))
			}
		}
	case *ast.IndexExpr:
		if mapName.MatchString(types.ExprString(node.X)) {
			source.add(texts(node.Index), "")
		}
	case *ast.CallExpr:
		if strings.Contains(types.ExprString(node.Fun), "GetMetadataProperty") {
			source.add(texts(node.Args...), "")
		}
		if strings.HasSuffix(types.ExprString(node.Fun), "DecodeConfigWithPrefix") {
			for _, prefix := range texts(node.Args[2]) {
				for name := range strings.FieldsSeq(retryKeys) {
					source.add([]string{prefix + name}, "")
				}
			}
		}
	case *ast.CompositeLit:
		// Tables of keys with their aliases.
		if node.Type != nil && types.ExprString(node.Type) == "map[string][]string" {
			for _, element := range node.Elts {
				if names, ok := element.(*ast.KeyValueExpr).Value.(*ast.CompositeLit); ok {
					source.add(texts(names.Elts...), "")
				}
			}
		}
	case *ast.SelectorExpr:
		source.transactions = source.transactions || node.Sel.Name == "FeatureTransactional"
	}
}

// addField adds the key that is decoded into a field. Without a tag, that is the field's name.
func (source *sourcePackage) addField(field *ast.Field, isSetting bool) {
	var tag reflect.StructTag
	if field.Tag != nil {
		text, _ := literal(field.Tag)
		tag = reflect.StructTag(text)
	}
	name := func(of string) string { return strings.Split(tag.Get(of), ",")[0] }
	switch {
	case name("mapstructure") != "":
		source.add(append([]string{name("mapstructure")}, strings.Split(tag.Get("mapstructurealiases"), ",")...), valueType(field.Type))
	case isSetting && len(field.Names) == 1 && field.Names[0].IsExported():
		own := field.Names[0].Name
		source.add([]string{name("json")}, "")
		source.add([]string{strings.ToLower(own[:1]) + own[1:]}, "")
	}
}

func valueType(expression ast.Expr) string {
	switch name := strings.TrimPrefix(types.ExprString(expression), "*"); {
	case name == "bool":
		return ":bool"
	case numberType.MatchString(name):
		return ":number"
	case strings.HasSuffix(name, "Duration") && !strings.HasPrefix(name, "["):
		return ":duration"
	}
	return ""
}

func (source *sourcePackage) add(names []string, valueType string) {
	names = slices.DeleteFunc(names, func(name string) bool { return !keyName.MatchString(name) })
	if len(names) == 0 {
		return
	}
	id := strings.ToLower(names[0])
	if source.keys[id] == nil {
		source.keys[id] = &key{}
	}
	known := source.keys[id]
	for _, name := range names {
		if !known.has(name) {
			known.names = append(known.names, name)
		}
	}
	known.valueType = max(known.valueType, valueType)
}

func (known *key) has(name string) bool {
	return slices.ContainsFunc(known.names, func(other string) bool { return strings.EqualFold(other, name) })
}

func (source *sourcePackage) reads(name string) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(source.keys)), func(known *key) bool { return known.has(name) })
}

// storesActors is false for the package `state`, which only declares the feature.
func (source *sourcePackage) storesActors() bool {
	return source.transactions && source.folder != "state"
}

func (source *sourcePackage) words() (words []string) {
	for _, id := range slices.Sorted(maps.Keys(source.keys)) {
		words = append(words, strings.Join(source.keys[id].names, "|")+source.keys[id].valueType)
	}
	return words
}

// constantsOf returns the constants and variables that are initialised with a text.
func constantsOf(files []*ast.File) map[string]string {
	constants := map[string]string{}
	for _, file := range files {
		for node := range ast.Preorder(file) {
			if spec, ok := node.(*ast.ValueSpec); ok && len(spec.Names) == 1 && len(spec.Values) == 1 {
				if text, ok := literal(spec.Values[0]); ok {
					constants[spec.Names[0].Name] = text
				}
			}
		}
	}
	return constants
}

func parseFolder(folder string) (files []*ast.File) {
	for _, name := range must(filepath.Glob(filepath.Join(folder, "*.go"))) {
		if !strings.HasSuffix(name, "_test.go") {
			files = append(files, must(parser.ParseFile(token.NewFileSet(), name, nil, parser.ParseComments|parser.SkipObjectResolution)))
		}
	}
	return files
}

func literal(expression ast.Expr) (string, bool) {
	if basic, ok := expression.(*ast.BasicLit); ok && basic.Kind == token.STRING {
		return must(strconv.Unquote(basic.Value)), true
	}
	return "", false
}

func identifier(expression ast.Expr) string {
	if name, ok := expression.(*ast.Ident); ok {
		return name.Name
	}
	return ""
}

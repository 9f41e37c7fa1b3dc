package main

import (
	"go/ast"
	"path"
	"strings"
)

// registration is a name under which daprd offers a component.
type registration struct {
	name, version string
	// folder has the implementation, in the module of components. It is empty for those that daprd has itself.
	folder string
}

// prefixes maps the package of a registry to the start of its types. Name resolvers are not Components.
var prefixes = map[string]string{
	"bindings": "bindings.", "configuration": "configuration.", "conversation": "conversation.", "crypto": "crypto.",
	"lock": "lock.", "middleware/http": "middleware.http.", "pubsub": "pubsub.", "secretstores": "secretstores.",
	"state": "state.", "binarystore": "binarystore.", "search": "search.", "vector": "vector.",
}

// registrations finds the calls `x.DefaultRegistry.Register…` in daprd's folder of components.
func registrations(folder string) (all []registration) {
	for _, file := range parseFolder(folder) {
		// Files without this build constraint have components for tests.
		if len(file.Comments) == 0 || !strings.Contains(file.Comments[0].List[0].Text, "allcomponents") {
			continue
		}
		imports := importsOf(file)
		ast.Inspect(file, func(node ast.Node) bool {
			call, isCall := node.(*ast.CallExpr)
			if !isCall {
				return true
			}
			registry := strings.TrimPrefix(imports[registryOf(call)], runtimeModule+"/pkg/components/")
			prefix, isRegistry := prefixes[registry]
			if !isRegistry {
				return true
			}
			for _, argument := range call.Args {
				if name, isName := literal(argument); isName {
					for version, constructor := range versions(call) {
						all = append(all, registration{prefix + strings.ToLower(name), version, implementation(constructor, imports)})
					}
				}
			}
			return false
		})
	}
	return all
}

// registryOf returns x for a call of a method of `x.DefaultRegistry`.
func registryOf(call *ast.CallExpr) string {
	if method, ok := call.Fun.(*ast.SelectorExpr); ok {
		if registry, ok := method.X.(*ast.SelectorExpr); ok && registry.Sel.Name == "DefaultRegistry" {
			return identifier(registry.X)
		}
	}
	return ""
}

// versions maps each `{Version: …, Constructor: …}` in the call to itself. A call without them registers v1.
func versions(call *ast.CallExpr) map[string]ast.Node {
	found := map[string]ast.Node{}
	for node := range ast.Preorder(call) {
		if composite, ok := node.(*ast.CompositeLit); ok {
			for _, element := range composite.Elts {
				if pair, ok := element.(*ast.KeyValueExpr); ok && identifier(pair.Key) == "Version" {
					version, _ := literal(pair.Value)
					found[version] = composite
				}
			}
		}
	}
	if len(found) == 0 {
		found["v1"] = call
	}
	return found
}

// implementation returns the folder of the first package of a component that the node mentions.
func implementation(constructor ast.Node, imports map[string]string) string {
	for node := range ast.Preorder(constructor) {
		if selector, ok := node.(*ast.SelectorExpr); ok {
			folder, isComponent := strings.CutPrefix(imports[identifier(selector.X)], componentsModule+"/")
			if isComponent && strings.Contains(folder, "/") {
				return folder
			}
		}
	}
	return ""
}

// importsOf maps the names of a file's imports to their paths.
func importsOf(file *ast.File) map[string]string {
	imports := map[string]string{}
	for _, spec := range file.Imports {
		imported, _ := literal(spec.Path)
		name := strings.ReplaceAll(path.Base(imported), "-", "")
		if spec.Name != nil {
			name = spec.Name.Name
		}
		imports[name] = imported
	}
	return imports
}

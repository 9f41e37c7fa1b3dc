package disk

import (
	"bytes"
	"os"
	"path"
	"strings"
)

// Copy has the contents of files by their paths. The path of a folder ends with a slash.
type Copy map[string][]byte

// Copy returns what is synced, as a snapshot of the device would.
func (v *Volume) Copy() Copy {
	defer v.lock()()
	files := Copy{}
	for name, e := range v.entries() {
		if e.isFolder() {
			name += "/"
		}
		files[name] = bytes.Clone(e.stored)
	}
	return files
}

// Restore replaces all files. The volume must not be mounted.
func (v *Volume) Restore(files Copy) {
	defer v.lock()()
	v.root, v.journal = v.newFolder(), nil
	for name, data := range files {
		folder, steps := v.root, strings.Split(name, "/")
		for _, step := range steps[:len(steps)-1] {
			if folder.children[step] == nil {
				folder.children[step] = v.newFolder()
			}
			folder = folder.children[step]
		}
		if last := steps[len(steps)-1]; last != "" {
			file := v.newFile()
			file.written, file.stored = bytes.Clone(data), bytes.Clone(data)
			folder.children[last] = file
		}
	}
}

// Inode returns the number of a wanted file, or 0. No number is used twice.
func (v *Volume) Inode(isWanted func(string) bool) uint64 {
	defer v.lock()()
	for name, e := range v.entries() {
		if isWanted(name) {
			return e.number
		}
	}
	return 0
}

// Save writes the files into a folder.
func (c Copy) Save(folder string) error {
	for name, data := range c {
		err := os.MkdirAll(path.Join(folder, path.Dir(name)), 0o755)
		if err == nil && !strings.HasSuffix(name, "/") {
			err = os.WriteFile(path.Join(folder, name), data, 0o644)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

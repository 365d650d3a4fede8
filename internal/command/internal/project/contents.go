package project

import (
	"io/fs"
	"slices"
	"strings"
)

// Contents lists what an archive holds. Names are clean, and relative to the project's directory.
type Contents struct {
	// Root is the absolute path of the local directory, without links.
	Root string

	tree *tree
}

// Contents returns what the archive holds, or nil if it has no parts.
func (a Archive) Contents() *Contents {
	if len(a.Parts) == 0 {
		return nil
	}
	return &Contents{Root: a.tree.root, tree: a.tree}
}

// IsDownload reports whether a local path was left out because it is an earlier download, or is in one.
func (c *Contents) IsDownload(name string) bool {
	for download := range c.tree.downloads {
		if strings.HasPrefix(name+"/", download+"/") {
			return true
		}
	}
	return false
}

// Lookup returns the mode of a file or directory, and whether the project has it. A path that leads through a symbolic
// link has the link's mode, because its target is known only on the node.
func (c *Contents) Lookup(name string) (mode fs.FileMode, found bool) {
	isWithin := func(entry string) bool { return entry == name || strings.HasPrefix(entry, name+"/") }
	for _, f := range c.tree.files {
		switch {
		case f.name == name, f.Mode().Type() == fs.ModeSymlink && strings.HasPrefix(name, f.name+"/"):
			return f.Mode(), true
		case isWithin(f.name):
			return fs.ModeDir, true
		}
	}
	return fs.ModeDir, name == "." || slices.ContainsFunc(c.tree.dirs, isWithin)
}

// Files returns the names of the files and links.
func (c *Contents) Files() []string {
	names := make([]string, len(c.tree.files))
	for i, f := range c.tree.files {
		names[i] = f.name
	}
	return names
}

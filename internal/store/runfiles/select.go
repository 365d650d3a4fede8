package runfiles

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/store/dirtar"
)

const (
	// maxLinks is Linux's limit on the links in one path.
	maxLinks = 40
	// maxNamesShown limits the names that an error lists, and the warnings about links.
	maxNamesShown = 20
)

// pathError says why a path cannot be selected. Its text continues a sentence that begins with the output or checkpoint.
type pathError string

func (e pathError) Error() string { return string(e) }

var errLeadsOutside = pathError("has a link in that path that leads outside it")

// selector collects the files below one path of an index.
type selector struct {
	index dirtar.Index
	// children maps each folder to the sorted paths of its entries.
	children map[string][]string
	query    Query
	visited  int
	result   Selection
}

// selectIn returns the files of a folder, or a single file. Its errors are of type pathError.
func selectIn(index dirtar.Index, name string, q Query) (Selection, error) {
	s := &selector{index: index, children: map[string][]string{}, query: q}
	for _, entry := range slices.Sorted(maps.Keys(index)) {
		s.children[path.Dir(entry)] = append(s.children[path.Dir(entry)], entry)
	}
	resolved, err := s.resolve(name)
	if err != nil {
		return Selection{}, err
	}
	if !s.isFolder(resolved) {
		return Selection{Files: []File{{path.Base(name), index[resolved].Content}}}, nil
	}
	if err := s.addFolder(resolved, ".", nil); err != nil {
		return Selection{}, err
	}
	if len(s.result.Files) == 0 {
		return Selection{}, pathError(fmt.Sprintf("has no files in %q", name))
	}
	return s.result, nil
}

func (s *selector) isFolder(name string) bool { return name == "." || s.index[name].Type == fs.ModeDir }

// resolve follows the links in a path, and returns the file or folder that it leads to.
func (s *selector) resolve(name string) (string, error) {
	resolved := "."
	remaining := name
	for links := 0; remaining != "" && remaining != "."; {
		first, rest, _ := strings.Cut(remaining, "/")
		next := path.Join(resolved, first)
		node, found := s.index[next]
		switch {
		case !found:
			return "", pathError(fmt.Sprintf("has no %q: %s", path.Join(next, rest), s.describe(resolved)))
		case node.Type != fs.ModeSymlink:
			resolved = next
			remaining = rest
		case !dirtar.StaysInside(next, node.Target):
			return "", errLeadsOutside
		case links == maxLinks:
			return "", pathError(fmt.Sprintf("has a loop of links at %q", name))
		default:
			links++
			remaining = path.Join(resolved, node.Target, rest)
			resolved = "."
		}
	}
	return resolved, nil
}

// describe says what a folder contains, for a user who has given a wrong path.
func (s *selector) describe(folder string) string {
	if !s.isFolder(folder) {
		return fmt.Sprintf("%q is a file", folder)
	}
	subject := fmt.Sprintf("%q", folder)
	if folder == "." {
		subject = "it"
	}
	entries := s.children[folder]
	if len(entries) == 0 {
		return subject + " is empty"
	}
	var names []string
	for _, entry := range entries[:min(len(entries), maxNamesShown)] {
		name := path.Base(entry)
		if s.isFolder(entry) {
			name += "/"
		}
		names = append(names, name)
	}
	if more := len(entries) - len(names); more > 0 {
		names = append(names, fmt.Sprintf("and %d more", more))
	}
	return subject + " has " + strings.Join(names, ", ")
}

// addFolder adds the files below folder, under the name selectedAs. parents holds the folders that led to it.
func (s *selector) addFolder(folder, selectedAs string, parents []string) error {
	if slices.Contains(parents, folder) {
		return pathError(fmt.Sprintf("has a loop of links at %q", selectedAs))
	}
	for _, entry := range s.children[folder] {
		if err := s.add(entry, path.Join(selectedAs, path.Base(entry)), append(parents, folder)); err != nil {
			return err
		}
	}
	return nil
}

func (s *selector) add(entry, selectedAs string, parents []string) error {
	s.visited++
	if s.visited > dirtar.MaxEntries { // links to folders can multiply the entries
		return pathError(fmt.Sprintf("has more than %d entries in that path", dirtar.MaxEntries))
	}
	if s.query.Skip(selectedAs, s.isFolder(entry)) {
		return nil
	}
	resolved, err := s.resolve(entry)
	switch {
	case errors.Is(err, errLeadsOutside):
		return s.omitLink(entry)
	case err != nil:
		return pathError(fmt.Sprintf("has a broken link %q, to %q: push a path without it", entry, s.index[entry].Target))
	case s.isFolder(resolved):
		return s.addFolder(resolved, selectedAs, parents)
	default:
		s.result.Files = append(s.result.Files, File{selectedAs, s.index[resolved].Content})
	}
	return nil
}

// omitLink handles a link that leads outside, whose content the model would lack. It ignores the links that belong to
// a tool instead of the model, such as uv's .venv and the logs of Weights & Biases.
func (s *selector) omitLink(entry string) error {
	ofTool := func(name string) bool { return strings.HasPrefix(name, ".") || name == "wandb" }
	if slices.ContainsFunc(strings.Split(entry, "/"), ofTool) {
		return nil
	}
	if !s.query.Partial {
		return pathError(fmt.Sprintf("has a link %q that leads outside it: make the gang copy those files, or use -partial to push without them", entry))
	}
	s.result.OmitsLinks = true
	if len(s.result.Warnings) < maxNamesShown {
		s.result.Warnings = append(s.result.Warnings, fmt.Sprintf("omitted the link %q, because its target was not stored", entry))
	}
	return nil
}

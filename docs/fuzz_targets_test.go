package docs

import (
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// development.md lists exactly the fuzz targets that exist.
func TestEachDecoderIsListed(t *testing.T) {
	text, err := os.ReadFile("development.md")
	if err != nil {
		t.Fatal(err)
	}
	listed := make(map[string]bool)
	for _, row := range regexp.MustCompile("(?m) \\| `([a-z0-9/]+)`((?: Fuzz\\w+)+) \\|$").FindAllStringSubmatch(string(text), -1) {
		for target := range strings.FieldsSeq(row[2]) {
			listed[row[1]+" "+target] = true
		}
	}
	found := make(map[string]bool)
	root := ".."
	err = filepath.WalkDir(root, func(path string, in fs.DirEntry, err error) error {
		if err == nil && path != root && strings.HasPrefix(in.Name(), ".") && in.IsDir() {
			return fs.SkipDir // clusters, tools, repositories
		}
		if err != nil || !strings.HasSuffix(path, "_test.go") {
			return err
		}
		source, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		for _, target := range regexp.MustCompile(`(?m)^func (Fuzz\w+)\(`).FindAllSubmatch(source, -1) {
			folder, err := filepath.Rel(root, filepath.Dir(path))
			if err != nil {
				return err
			}
			found[filepath.ToSlash(folder)+" "+string(target[1])] = true
		}
		return nil
	})
	if err != nil || len(found) == 0 || !maps.Equal(found, listed) {
		t.Errorf("%v: there are\n%s\nand development.md lists\n%s", err, lines(found), lines(listed))
	}
}

func lines(of map[string]bool) string { return strings.Join(slices.Sorted(maps.Keys(of)), "\n") }

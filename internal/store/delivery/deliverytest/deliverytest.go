// Package deliverytest downloads a gang's output in tests.
package deliverytest

import (
	"io"
	"io/fs"
	"os"
	"testing"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/delivery"
	"github.com/gangd/gangd/internal/store/dirtar"
	"github.com/gangd/gangd/internal/store/pieces"
)

// Files maps paths to contents. A link is "-> TARGET", and the path of an empty directory ends with a slash.
type Files map[string]string

// Fetch returns the merged files of all attempts, and their listing.
func Fetch(t *testing.T, from *blob.Store, g *gang.Record) (Files, ganginfo.OutputListing) {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	listing, err := delivery.Reader{Store: from}.List(t.Context(), g, 0)
	must(err)
	dir, err := os.OpenRoot(t.TempDir())
	must(err)
	defer dir.Close()
	must(dirtar.Merge(dir, listing.Parts, func(p gang.OutputPart, w io.Writer) error {
		return pieces.Fetch(t.Context(), from, p.Artifact(), w)
	}))

	files := Files{}
	must(dirtar.Walk(dir, func(name string, entry fs.DirEntry) (bool, error) {
		return true, files.add(dir, name, entry.Type())
	}))
	return files, listing
}

func (files Files) add(dir *os.Root, name string, kind fs.FileMode) error {
	switch kind {
	case fs.ModeSymlink:
		target, err := dir.Readlink(name)
		files[name] = "-> " + target
		return err
	case fs.ModeDir:
		entries, err := dirtar.ReadDir(dir, name)
		if len(entries) == 0 {
			files[name+"/"] = ""
		}
		return err
	}
	content, err := dir.ReadFile(name)
	files[name] = string(content)
	return err
}

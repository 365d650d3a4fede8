package dirtar

import (
	"archive/tar"
	"bytes"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path"
	"strings"
	"testing"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// tree maps paths to contents; "-> x" is a link, in which $DIR is the directory itself.
type tree map[string]string

func (files tree) create(t *testing.T) *os.Root {
	dir, err := os.OpenRoot(t.TempDir())
	must(t, err)
	t.Cleanup(func() { dir.Close() })
	for name, content := range files {
		must(t, dir.MkdirAll(path.Dir(name), 0o755))
		if target, isLink := strings.CutPrefix(content, "-> "); isLink {
			must(t, dir.Symlink(strings.ReplaceAll(target, "$DIR", dir.Name()), name))
		} else {
			must(t, dir.WriteFile(name, []byte(content), 0o644))
		}
	}
	return dir
}

func (files tree) pack(t *testing.T) (*bytes.Buffer, error) {
	dir, archive := files.create(t), new(bytes.Buffer)
	return archive, Pack(archive, dir, dir.Name())
}

func TestArchivesOfSeveralMembersMerge(t *testing.T) {
	long := strings.Repeat("größe ", 30)
	into := tree{}.create(t)
	for _, member := range []tree{
		{"model/0.bin": "a", "config": "same", "log": "first", "latest": "-> $DIR/model", long: ""},
		{"model/1.bin": "b", "config": "same", "log": "second", "latest": "-> ./model"},
	} {
		archive, err := member.pack(t)
		must(t, err)
		must(t, Unpack(archive, into, ".other"))
	}
	got := tree{}
	must(t, fs.WalkDir(into.FS(), ".", func(name string, _ fs.DirEntry, err error) error {
		if target, err := into.Readlink(name); err == nil {
			got[name] = "-> " + target
		} else if content, err := into.ReadFile(name); err == nil {
			got[name] = string(content)
		}
		return err
	}))
	want := tree{"model/0.bin": "a", "model/1.bin": "b", "config": "same", "log": "first", "log.other": "second", "latest": "-> model", long: ""}
	if !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestPackRejectsLinksToTheOutside(t *testing.T) {
	for _, target := range []string{"../../x", "$DIR/../x", "$DIR-sibling/x", t.TempDir()} {
		if _, err := (tree{"a/link": "-> " + target}).pack(t); !errors.Is(err, ErrInvalid) {
			t.Errorf("%s: got %v", target, err)
		}
	}
}

func TestUnpackStaysInside(t *testing.T) {
	link := func(name, target string) tar.Header {
		return tar.Header{Typeflag: tar.TypeSymlink, Name: name, Linkname: target}
	}
	for name, headers := range map[string][]tar.Header{
		"parent path":       {{Name: "../x"}},
		"absolute path":     {{Name: t.TempDir() + "/x"}},
		"link":              {link("x", "..")},
		"link through link": {link("self", "."), link("x", "self/..")},
		"link below link":   {link("self", "."), link("self/x", "..")},
		"pipe":              {{Typeflag: tar.TypeFifo, Name: "x"}},
	} {
		var archive bytes.Buffer
		w := tar.NewWriter(&archive)
		for _, h := range headers {
			must(t, w.WriteHeader(&h))
		}
		must(t, w.Close())
		if err := Unpack(&archive, tree{}.create(t), ".other"); !errors.Is(err, ErrInvalid) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

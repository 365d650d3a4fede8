package dirtar

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"strings"
	"syscall"
	"testing"

	"github.com/gangd/gangd/internal/gang"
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

func list(t *testing.T, dirs ...*os.Root) *Listing {
	l := new(Listing)
	for _, dir := range dirs {
		l.Add(t.Context(), Source{Root: dir, Paths: []string{"/alias", dir.Name()}, Suffix: ".other"})
	}
	return l
}

type noopCutter struct{ io.Writer }

func (noopCutter) Cut() {}

// packAndMerge packs each listing, and returns the result of unpacking all of them into one directory. In the result,
// the name of an empty directory ends with a slash.
func packAndMerge(t *testing.T, listings ...*Listing) tree {
	into := tree{}.create(t)
	got := tree{}
	for _, l := range listings {
		var archive bytes.Buffer
		err := ErrPackAgain
		for errors.Is(err, ErrPackAgain) {
			archive.Reset()
			err = l.Pack(t.Context(), noopCutter{&archive})
		}
		must(t, errors.Join(err, unpack(&archive, into, ".other")))
	}
	must(t, Walk(into, func(name string, _ fs.DirEntry) (bool, error) {
		if target, err := into.Readlink(name); err == nil {
			got[name] = "-> " + target
		} else if content, err := into.ReadFile(name); err == nil {
			got[name] = string(content)
		} else if entries, _ := ReadDir(into, name); len(entries) == 0 {
			got[name+"/"] = ""
		}
		return true, nil
	}))
	return got
}

func TestMerge_KeepsEveryFile(t *testing.T) {
	odd := strings.Repeat("größe\n", 30)
	long := strings.Repeat("x", 255)
	a := tree{"model/0": "a", "config": "same", "log": "1", "log.other": "2", "latest": "-> $DIR/model", "f": "3", "d/x": "4", long: "5", odd: ""}.create(t)
	b := tree{"model/1": "b", "config": "same", "log": "6", "latest": "-> ./model", "f/x": "7", "d": "8", long: "9"}.create(t)
	want := tree{
		"model/0": "a", "model/1": "b", "config": "same", "log": "1", "log.other": "2", "log.other.2": "6", "latest": "-> model",
		"f": "3", "f.other/x": "7", "d/x": "4", "d.other": "8", long: "5", long[:249] + ".other": "9", odd: "",
	}
	for name, got := range map[string]tree{"members": packAndMerge(t, list(t, a), list(t, b)), "sources": packAndMerge(t, list(t, a, b))} {
		if !maps.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", name, got, want)
		}
	}
}

func TestPack_KeepsAnyNameAndEmptyDirectories(t *testing.T) {
	want := tree{"caf\xe9/\xff": "1", "link\xfe": "-> caf\xe9/\xff", "uv.lock": "2", "secrets/result.txt": "3", ".cache/x": "4"}
	dir := want.create(t)
	must(t, dir.MkdirAll("runs/empty", 0o755))
	want["runs/empty/"] = ""
	l := list(t, dir)
	if got := packAndMerge(t, l); !maps.Equal(got, want) || l.Warning() != "" {
		t.Errorf("got %q with the warning %q, want %q", got, l.Warning(), want)
	}
}

func TestListing_SkipsUnstorableEntries(t *testing.T) {
	fifo := func(name string) error { return errors.Join(os.Remove(name), syscall.Mkfifo(name, 0o600)) }
	for name, c := range map[string]struct {
		files         tree
		before, after func(name string) error // run before and after the listing
	}{
		"relative link":  {files: tree{"bad": "-> ../x"}},
		"absolute link":  {files: tree{"bad": "-> $DIR/../x"}},
		"sibling link":   {files: tree{"bad": "-> $DIR-sibling/x"}},
		"long path":      {files: tree{strings.Repeat(strings.Repeat("bad", 80)+"/", 20) + "x": "x"}},
		"FIFO":           {files: tree{"bad": "x"}, before: fifo},
		"becomes a FIFO": {files: tree{"bad": "x"}, after: fifo},
		"vanishes":       {files: tree{"bad": "x"}, after: os.Remove},
		"shrinks":        {files: tree{"bad": "xx"}, after: func(name string) error { return os.Truncate(name, 1) }},
		"grows":          {files: tree{"bad": "x"}, after: func(name string) error { return os.Truncate(name, 2) }},
	} {
		want := tree{"a": "first", "z": "last"}
		maps.Copy(c.files, want)
		dir := c.files.create(t)
		if c.before != nil {
			must(t, c.before(dir.Name()+"/bad"))
		}
		l := list(t, dir)
		if c.after != nil {
			must(t, c.after(dir.Name()+"/bad"))
		}
		got := packAndMerge(t, l)
		maps.DeleteFunc(got, func(name, _ string) bool { return strings.HasSuffix(name, "/") }) // ignore the parent directories of the long path
		if !maps.Equal(got, want) || !strings.HasPrefix(l.Warning(), `skipped "bad`) {
			t.Errorf("%s: got %v with the warning %q, want only a and z, and a warning about bad", name, got, l.Warning())
		}
		if lacksFile := name != "FIFO" && !strings.HasSuffix(name, "link"); l.Incomplete() != lacksFile {
			t.Errorf("%s: Incomplete() = %t, want the opposite", name, l.Incomplete())
		}
	}
}

func TestPack_FailsOnAFullDisk(t *testing.T) {
	full, err := os.OpenFile("/dev/full", os.O_WRONLY, 0)
	must(t, err)
	defer full.Close()
	l := list(t, tree{"model": "weights"}.create(t))
	if err := l.Pack(t.Context(), noopCutter{full}); !errors.Is(err, syscall.ENOSPC) || l.Warning() != "" {
		t.Errorf("Pack returned %v with the warning %q, want ENOSPC and no warning", err, l.Warning())
	}
}

func TestUnpack_RefusesEntriesThatEscape(t *testing.T) {
	link := func(name, target string) tar.Header {
		return tar.Header{Typeflag: tar.TypeSymlink, Name: name, Linkname: target}
	}
	for name, headers := range map[string][]tar.Header{
		"parent path":       {{Name: "../x"}},
		"absolute path":     {{Name: t.TempDir() + "/x"}},
		"link":              {link("x", "..")},
		"link through link": {link("self", "."), link("x", "self/..")},
		"pipe":              {{Typeflag: tar.TypeFifo, Name: "x"}},
	} {
		var archive bytes.Buffer
		w := tar.NewWriter(&archive)
		for _, h := range headers {
			must(t, w.WriteHeader(&h))
		}
		must(t, w.Close())
		if err := unpack(&archive, tree{}.create(t), ".other"); !errors.Is(err, ErrInvalid) {
			t.Errorf("%s: got %v, want ErrInvalid", name, err)
		}
	}
}

func TestUnpack_DoesNotFollowLinks(t *testing.T) {
	got := packAndMerge(t, list(t, tree{"self": "-> ."}.create(t)), list(t, tree{"self/x": "-> .."}.create(t)))
	if want := (tree{"self": "-> .", "self.other/x": "-> .."}); !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func unpack(r io.Reader, dir *os.Root, suffix string) error {
	return Merge(dir, []gang.OutputPart{{Suffix: suffix}}, func(_ gang.OutputPart, w io.Writer) error {
		_, err := io.Copy(w, r)
		return err
	})
}

func TestMerge_LinksFollowRenamedTargets(t *testing.T) {
	a := tree{"model": "a", "best": "-> model", "f": ""}.create(t)
	b := tree{"model": "b", "best": "-> model", "alias": "-> best", "f/x": "x", "f/y": "-> x", "f/m": "-> ../model", "x": "-> f/x", "loop": "-> loop"}.create(t)
	want := tree{
		"model": "a", "best": "-> model", "f": "", "model.other": "b", "best.other": "-> model.other", "alias": "-> best.other",
		"f.other/x": "x", "f.other/y": "-> x", "f.other/m": "-> ../model.other", "x": "-> f.other/x", "loop": "-> loop",
	}
	for name, got := range map[string]tree{"members": packAndMerge(t, list(t, a), list(t, b)), "sources": packAndMerge(t, list(t, a, b))} {
		if !maps.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", name, got, want)
		}
	}
}

// Each link must lead to the same content as before the merge.
func TestMerge_LinksThroughDirectoryLinks(t *testing.T) {
	a := tree{"ck/m": "a", "old/n": "a", "last": "-> old"}.create(t)
	b := tree{"ck/m": "b", "ck/n": "c", "last": "-> ck", "latest": "-> ck", "m": "-> latest/m", "n": "-> last/n", "loop": "-> loop/x"}.create(t)
	for _, merged := range []tree{packAndMerge(t, list(t, a), list(t, b)), packAndMerge(t, list(t, a, b))} {
		for _, link := range []string{"m", "n"} {
			want, err := b.ReadFile(link)
			must(t, err)
			if got, _ := merged.create(t).ReadFile(link); !bytes.Equal(got, want) {
				t.Errorf("%s reads %q, want %q, in %v", link, got, want, merged)
			}
		}
	}
}

func TestPack_KeepsPrivateFilesPrivate(t *testing.T) {
	defer syscall.Umask(syscall.Umask(0o022))
	// A tenant's umask is 027, which must not make all of its files private.
	modes := map[fs.FileMode]fs.FileMode{0o600: 0o600, 0o400: 0o600, 0o700: 0o700, 0o640: 0o644, 0o750: 0o755}
	source := tree{}.create(t)
	for mode := range modes {
		must(t, source.WriteFile(mode.String(), nil, mode))
	}
	var archive bytes.Buffer
	must(t, list(t, source).Pack(t.Context(), noopCutter{&archive}))
	into := tree{}.create(t)
	must(t, unpack(&archive, into, ""))
	for mode, want := range modes {
		info, err := into.Stat(mode.String())
		must(t, err)
		if info.Mode() != want {
			t.Errorf("a file of mode %v was unpacked with mode %v, want %v", mode, info.Mode(), want)
		}
	}
}

package project

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/credential"
	"github.com/gangd/gangd/internal/gang"
)

// runShell runs a script in a new directory, without the user's git configuration.
func runShell(t *testing.T, script string, stdin []byte) (dir, out string) {
	t.Helper()
	t.Setenv("HOME", t.TempDir())
	t.Setenv("XDG_CONFIG_HOME", "")
	cmd := exec.Command("bash", "-ec", `git() { command git -c user.name=a -c user.email=a@example.com -c protocol.file.allow=always "$@"; }
		repo() { git init -q; git add .; git commit -qm a; }; export LC_ALL=C; `+script)
	cmd.Dir = t.TempDir()
	cmd.Stdin = bytes.NewReader(stdin)
	text, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, text)
	}
	return cmd.Dir, string(text)
}

func testOptions(t *testing.T, warn func(string, ...any), include ...string) Options {
	return Options{Include: include, IncludeName: "-include", Getenv: os.Getenv, Finder: credential.NewFinder(nil, NewIndex(t.Context()).Tracks), Warn: warn, Stored: func(string) bool { return false }}
}

// fakeCluster holds uploads, keyed by ID.
type fakeCluster map[string][]byte

func (c fakeCluster) has(id string) bool { return c[id] != nil }

// upload stores the parts that the cluster lacks, and returns the archive that a node would download.
func (c fakeCluster) upload(t *testing.T, a Archive) (whole []byte) {
	t.Helper()
	defer a.Close()
	for _, part := range a.Parts {
		if !c.has(part.ID) {
			content, err := io.ReadAll(part.Content)
			if err != nil || int64(len(content)) != part.Bytes || len(content) > gang.MaxFileBytes {
				t.Fatalf("read %d bytes of a part of %d: %v", len(content), part.Bytes, err)
			}
			c[fmt.Sprintf("sha256:%x", sha256.Sum256(content))] = content
		}
		whole = append(whole, c[part.ID]...)
	}
	return whole
}

// unpackedNames unpacks an archive with tar, and lists its files, links (NAME>TARGET) and empty directories.
func unpackedNames(t *testing.T, archive Archive) string {
	t.Helper()
	const list = `find . -type d -empty -printf '%P/\0' -o -type d -o -type l -printf '%P>%l\0' -o -perm -100 -printf '%P*\0' -o -printf '%P\0'`
	_, names := runShell(t, "tar xzm; "+list+` | sort -z | tr '\0' ' '`, fakeCluster{}.upload(t, archive))
	return strings.TrimSuffix(names, " ")
}

func TestPack_Content(t *testing.T) {
	const submodule = "mkdir lib p; (cd lib; touch a; echo b >.gitignore; repo); cd p; git init -q; git submodule -q add ../lib; "
	for name, c := range map[string]struct{ script, dir, want, warning string }{
		"no repository":                       {script: "echo b >.gitignore; touch a b", want: ".gitignore a"},
		"nested negation":                     {script: "mkdir d; echo '*.pt' >.gitignore; echo '!b.pt' >d/.gitignore; repo; touch b.pt d/{a,b}.pt", want: ".gitignore d/.gitignore d/b.pt"},
		"info/exclude":                        {script: "git init -q; echo b >.git/info/exclude; touch a b", want: "a"},
		"global excludes":                     {script: "mkdir -p ~/.config/git; echo b >~/.config/git/ignore; touch a b", want: "a"},
		"Windows editor":                      {script: `printf '\xef\xbb\xbfb\r\nc\r\n' >.gitignore; touch b c`, want: ".gitignore"},
		"tracked file matches an ignore rule": {script: "touch a; repo; echo '*' >.gitignore", want: "a"},
		"subdirectory":                        {script: "mkdir -p r/d; ln -s r/d link; cd r; echo d/b >.gitignore; touch d/{a,b}; repo", dir: "link", want: "a"},
		"deleted":                             {script: "mkdir d; touch a b d/c; repo; rm -r a b d; mkdir b; touch b/c d", want: "b/c d"},
		"replaced by link":                    {script: "mkdir d; touch d/a; echo e >.gitignore; repo; mv d e; ln -s e d", want: ".gitignore d>e", warning: `"d" links`},
		"submodule":                           {script: submodule + "touch lib/{b,c}", dir: "p", want: ".gitmodules lib/.gitignore lib/a lib/c"},
		"absent submodule":                    {script: submodule + "git submodule -q deinit -f lib", dir: "p", want: ".gitmodules lib/", warning: `"lib" is left out`},
		"nested repository":                   {script: "mkdir d; cd d; touch a; repo", want: "d/a"},
		"empty directories":                   {script: "mkdir -p d/e/f g/h ':(x)' '*'; touch g/a", want: "*/ :(x)/ d/e/f/ g/a g/h/"},
		"empty directories in a repository":   {script: "mkdir -p r/d/e r/f; touch r/a r/f/b; echo /r/d/x >.gitignore; repo; rm r/f/b; mkdir r/d/x", dir: "r", want: "a d/e/ f/"},
		"only ignored files":                  {script: `mkdir -p d e/f; printf '*.pt\ne/*\n' >.gitignore; touch d/a.pt`, want: ".gitignore d/ e/"},
		"ignored directory":                   {script: `mkdir -p d/e f/d g; printf 'd/\n/g\n' >.gitignore; repo`, want: ".gitignore f/"},
		"empty directories in a submodule":    {script: submodule + "mkdir lib/{b,c}; echo c >.gitignore", dir: "p", want: ".gitignore .gitmodules lib/.gitignore lib/a lib/c/"},
		"link to an empty directory":          {script: "mkdir d; ln -s d e", want: "d/ e>d"},
		"executable":                          {script: "touch a b; chmod 700 a", want: "a* b"},
		"CRLF script":                         {script: `printf '#!/usr/bin/env bash\r\n' >a; chmod +x a`, want: "a*", warning: "CRLF"},
		"CRLF for a shell":                    {script: `printf 'true\r\n' >a.sh`, want: "a.sh", warning: "CRLF"},
		"CRLF module":                         {script: `printf '#!/usr/bin/python\r\n' >a.py`, want: "a.py"},
		"links":                               {script: "mkdir d; touch a; ln -s $PWD/a d/b; ln -s d e", want: "a d/b>../a e>d"},
		"names":                               {script: `touch -- -a '[b] "c"' $'d\ne' é $'\xff'`, want: "-a [b] \"c\" d\ne é \xff"},
	} {
		t.Run(name, func(t *testing.T) {
			dir, _ := runShell(t, c.script, nil)
			t.Setenv("GIT_DIR", "/of/a/hook")
			var warned string
			warn := func(format string, args ...any) { warned += fmt.Sprintf(format, args...) }
			archive, err := Pack(t.Context(), filepath.Join(dir, c.dir), testOptions(t, warn))
			if err != nil {
				t.Fatal(err)
			}
			got := unpackedNames(t, archive)
			if got != c.want || !strings.HasPrefix(warned, c.warning) || c.warning == "" && warned != "" {
				t.Errorf("got %q and warning %q, want %q and %q", got, warned, c.want, c.warning)
			}
		})
	}
}

func TestPack_Refusals(t *testing.T) {
	for script, want := range map[string]string{
		"true":    "no such file",
		"touch p": "not a directory",
		"mkdir p; touch p/a; echo p >.gitignore; repo":   "ignores all",
		"mkdir p; touch p/a; repo; echo bad >.git/index": "git cannot tell",
		"mkdir p; echo 'gitdir: gone' >.git; touch p/a":  "git cannot tell",
		"mkdir p; echo a >p/a; ln -s a p/.gitignore":     "git cannot tell",
		"mkdir -p p/venv; touch p/a p/venv/{1..10000}":   "10001 files exceed the limit of 10000. Most are in:\n  10000 files  venv/\n  1 file       a\n",
		"mkdir p; echo >p/a; truncate -s 1G p/model.pt":  "limit of 1.0 GiB. The largest are:\n  1.0 GiB  model.pt\n  1 B      a\n",
	} {
		dir, _ := runShell(t, script, nil)
		if _, err := Pack(t.Context(), filepath.Join(dir, "p"), testOptions(t, t.Errorf)); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", script, err, want)
		}
	}
	t.Setenv("PATH", "")
	if _, err := Pack(t.Context(), ".", testOptions(t, t.Errorf)); !strings.Contains(fmt.Sprint(err), "git is required") {
		t.Errorf("without git: %v", err)
	}
}

func TestPack_AnEditChangesOnePart(t *testing.T) {
	dir, _ := runShell(t, "true", nil)
	random := rand.NewChaCha8([32]byte{})
	rewrite := func(from, to, size int) []string {
		for i, content := from, make([]byte, size); i < to; i++ {
			random.Read(content)
			if err := os.WriteFile(fmt.Sprintf("%s/%d.py", dir, i), content, 0o644); err != nil {
				t.Fatal(err)
			}
		}
		archive, err := Pack(t.Context(), dir, testOptions(t, t.Errorf))
		if err != nil {
			t.Fatal(err)
		}
		runShell(t, "tar xzm; diff -r . "+dir, fakeCluster{}.upload(t, archive))
		return archive.IDs()
	}
	before := rewrite(0, 200, 50_000)
	changed := slices.DeleteFunc(rewrite(100, 101, 51_000), func(id string) bool { return slices.Contains(before, id) })
	if len(before) < 4 || len(changed) != 1 {
		t.Errorf("%d of %d parts changed, want one of several", len(changed), len(before))
	}
}

func TestPack_LargeFilesStayOutOfMemory(t *testing.T) {
	const noiseBytes = 2*partBytes + 1
	dir, _ := runShell(t, fmt.Sprintf("seq 200000 >a; head -c %d /dev/urandom >b; seq 200000 >c", noiseBytes), nil)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	archive, err := Pack(t.Context(), dir, testOptions(t, t.Errorf))
	runtime.ReadMemStats(&after)
	if err != nil {
		t.Fatal(err)
	}
	if allocated := after.TotalAlloc - before.TotalAlloc; allocated > noiseBytes/2 {
		t.Errorf("allocated %d bytes for a file of %d", allocated, noiseBytes)
	}
	whole := fakeCluster{}.upload(t, archive)
	runShell(t, "tar xzm; diff -r . "+dir, whole)
	if textBytes := len(whole) - noiseBytes; textBytes > 1_288_895 { // the size of one of the two text files
		t.Errorf("the text takes %d bytes, so it was not compressed", textBytes)
	}
}

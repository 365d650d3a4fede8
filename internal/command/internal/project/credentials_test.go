package project

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

func TestPack_FindsUntrackedCredentials(t *testing.T) {
	const fill = `fill() { echo made-up | tee "$@"; }; ` // an empty file is no credential
	const submodule = "mkdir lib p; (cd lib; fill .netrc; repo); cd p; git init -q; git submodule -q add ../lib; "
	for name, c := range map[string]struct{ script, dir, include, want string }{
		"no repository":     {script: "mkdir .aws; fill a .env .aws/credentials", want: ".aws/credentials .env"},
		"ignored":           {script: "fill .env; echo .env >.gitignore"},
		"tracked":           {script: "mkdir d; fill .env d/.netrc; repo; fill d/.env", want: "d/.env"},
		"subdirectory":      {script: "mkdir d; fill d/.netrc; repo; fill d/.env", dir: "d", want: ".env"},
		"submodule":         {script: submodule + "fill lib/.env", dir: "p", want: "lib/.env"},
		"nested repository": {script: "mkdir d; cd d; fill .netrc; repo; fill .env", want: "d/.env"},
		"linked file":       {script: "mkdir p; fill .env; ln -s ../.env p/settings", dir: "p", want: "settings"},
		"linked by git":     {script: "mkdir -p r/p; fill r/.env; cd r; ln -s ../.env p; git init -q; git add p", dir: "r/p", want: ".env"},
		"linked directory":  {script: "mkdir p d; fill d/.env; ln -s ../d p", dir: "p", want: "d/.env"},
		"included link":     {script: "mkdir p d; fill d/.env d/.netrc; ln -s ../d p", dir: "p", include: "d d/.netrc", want: "d/.env"},
		"ignored in a link": {script: "mkdir p d; fill d/.env; ln -s ../d p; echo d/.env >p/.gitignore", dir: "p"},
		"included":          {script: "fill .env .netrc", include: ".env", want: ".netrc"},
		"in included data":  {script: "mkdir d; fill d/.env d/.netrc; echo d >.gitignore", include: "d/.netrc d", want: "d/.env"},
		"everything":        {script: "fill .env", include: ".", want: ".env"},
		"included .ssh":     {script: "mkdir .ssh; fill .ssh/{a,b}", include: ".ssh"},
	} {
		t.Run(name, func(t *testing.T) {
			dir, _ := runShell(t, fill+c.script, nil)
			archive, err := Pack(t.Context(), filepath.Join(dir, c.dir), testOptions(t, t.Logf, strings.Fields(c.include)...))
			var names []string
			for _, found := range archive.Credentials {
				names = append(names, found.Name)
			}
			if got := strings.Join(names, " "); err != nil || got != c.want {
				t.Errorf("got %q, %v; want %q", got, err, c.want)
			}
		})
	}
}

func TestPack_Include(t *testing.T) {
	const script = `mkdir -p p/{data/{empty,.git},real}; echo outer >secret; cd p; echo '*' >.gitignore
		echo one >a; echo two >data/b; touch other real/c data/.git/config; ln -s ../secret link; ln -s real linked; mkfifo pipe`
	dir, _ := runShell(t, script, nil)
	dir = filepath.Join(dir, "p")
	archive, err := Pack(t.Context(), dir, testOptions(t, t.Errorf, "a", dir+"/a", "data/", "data/b", "link"))
	if err != nil {
		t.Fatal(err)
	}
	_, got := runShell(t, `tee all.tgz | tar tz; tar xzmf all.tgz; cat a data/b link`, fakeCluster{}.upload(t, archive))
	if want := "a\ndata/b\nlink\ndata/empty/\none\ntwo\nouter\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	for path, want := range map[string]string{
		"missing": "no such file", "../secret": "not in the project", dir + "/../secret": "not in the project",
		"pipe": "not a regular file",
	} {
		if _, err := Pack(t.Context(), dir, testOptions(t, t.Errorf, path)); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", path, err, want)
		}
	}
}

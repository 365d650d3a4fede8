package project

import (
	"cmp"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/command/internal/destination"
	"github.com/gangd/gangd/internal/gang"
)

func TestRevision_DescribesWhatIsUploaded(t *testing.T) {
	const (
		base      = "mkdir p q; echo 1 | tee p/a p/b q/a >/dev/null; echo '*.pt' >.gitignore; repo; git branch -M main; "
		submodule = "mkdir lib p; (cd lib; echo 1 >a; repo); cd p; git init -qb main; git submodule -q add ../lib; git commit -qm a; "
		download  = "mkdir p/out; touch p/out/model p/out/" + destination.MarkerName + "; git add .; git commit -qm b; "
	)
	// want is "BRANCH clean", "BRANCH modified" or "none". The project is the directory p, unless dir is set.
	for name, c := range map[string]struct{ script, dir, include, otherFile, want string }{
		"the whole repository":    {script: base, dir: ".", want: "main clean"},
		"a changed neighbor":      {script: base + "echo 2 >q/a; touch q/new", want: "main clean"},
		"touched, or ignored":     {script: base + "touch -d 2001-01-01 p/a p/model.pt", want: "main clean"},
		"edited":                  {script: base + "echo 2 >p/a", want: "main modified"},
		"staged":                  {script: base + "touch p/c; git add p/c", want: "main modified"},
		"deleted":                 {script: base + "rm p/b", want: "main modified"},
		"untracked":               {script: base + "git config status.showUntrackedFiles no; touch p/c", want: "main modified"},
		"ignored, but included":   {script: base + "touch p/model.pt", include: "model.pt", want: "main modified"},
		"assumed unchanged":       {script: base + "git update-index --assume-unchanged p/a", want: "main clean"},
		"hidden from git status":  {script: base + "git update-index --skip-worktree p/a; echo 2 >p/a", want: "main modified"},
		"a committed other file":  {script: base, otherFile: "q/a", want: "main clean"},
		"an edited other file":    {script: base + "echo 2 >q/a", otherFile: "q/a", want: "main modified"},
		"a committed download":    {script: base + download + "rm p/out/model", want: "main clean"},
		"a link to a neighbor":    {script: base + "ln -s ../q p/l; ln -s ../q/a p/f; git add .; git commit -qm b", want: "main clean"},
		"an edit behind a link":   {script: base + "ln -s ../q p/l; git add .; git commit -qm b; echo 2 >q/a", want: "main modified"},
		"an untracked link":       {script: base + "ln -s ../q p/l", want: "main modified"},
		"detached HEAD":           {script: base + "git checkout -q --detach", want: " clean"},
		"a worktree":              {script: base + "git worktree add -qb side w; echo 2 >p/a", dir: "w/p", want: "side clean"},
		"a submodule":             {script: submodule, want: "main clean"},
		"an edit in a submodule":  {script: submodule + "echo 2 >lib/a", want: "main modified"},
		"a new file in submodule": {script: submodule + "touch lib/b", want: "main modified"},
		"an ignored subdirectory": {script: base + "mkdir x.pt; touch x.pt/a", dir: "x.pt", include: "a", want: "none"},
		"an untracked directory":  {script: base + "mkdir r; touch r/a", dir: "r", want: "none"},
		"no commit":               {script: "mkdir p; touch p/a; git init -q; git add .", want: "none"},
		"no repository":           {script: "mkdir p; touch p/a", want: "none"},
	} {
		t.Run(name, func(t *testing.T) {
			top, _ := runShell(t, c.script, nil)
			dir := filepath.Join(top, cmp.Or(c.dir, "p"))
			revision := FindRevision(t.Context(), dir)
			archive, err := Pack(t.Context(), dir, testOptions(t, t.Logf, strings.Fields(c.include)...))
			if err != nil {
				t.Fatal(err)
			}
			defer archive.Close()
			var otherFiles []string
			if c.otherFile != "" {
				otherFiles = []string{filepath.Join(top, c.otherFile)}
			}
			got, err := revision.Source(archive, otherFiles)
			if err != nil || (got == nil) != (c.want == "none") {
				t.Fatalf("got %+v, %v; want %s", got, err, c.want)
			}
			if got == nil {
				return
			}
			head, err := exec.Command("git", "-C", dir, "rev-parse", "HEAD").Output()
			branch, state, _ := strings.Cut(c.want, " ")
			want := gang.Source{Commit: strings.TrimSpace(string(head)), Branch: branch, Modified: state == "modified"}
			if err != nil || *got != want {
				t.Errorf("got %+v, want %+v (%v)", *got, want, err)
			}
		})
	}
}

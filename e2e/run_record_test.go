package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// testRemembersARun follows a run from a git commit, through its status and a changed rerun, back to its code.
func (e engineer) testRemembersARun() {
	t := e.t
	const script = `echo "$GANGD_GIT_COMMIT $GANGD_GIT_MODIFIED $*" | tee seen; [ "$2" != fail ] || exit 7`
	must(t, os.WriteFile(filepath.Join(e.project, "remember.sh"), []byte(script), 0o644))
	git := exec.Command("sh", "-ec", "git init -qb trial; git add .; git -c user.name=a -c user.email=a@example.com commit -qm a; git rev-parse HEAD")
	git.Dir = e.project
	git.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + t.TempDir()}
	head, err := git.Output()
	must(t, err)
	commit := strings.TrimSpace(string(head))

	stdout, stderr := e.requireRun(0, "--", "sh", "remember.sh", "--lr", "1", "--note", "a b")
	requireSubstrings(t, stdout, commit+" 0 --lr 1")
	id := string(acceptedID(t, stderr))
	requireSubstrings(t, e.run("gangd", "status", id), "sh remember.sh --lr 1 --note 'a b'", commit+" (branch trial, clean)")

	must(t, os.WriteFile(filepath.Join(e.project, "remember.sh"), []byte("edited"), 0o644))
	results := filepath.Join(t.TempDir(), "results")
	e.run("gangd", "rerun", "-o", results, id, "--", "--lr", "2")
	seen, err := os.ReadFile(filepath.Join(results, "seen"))
	must(t, err)
	requireSubstrings(t, string(seen), commit+" 0 --lr 2 --note a b")
	requireSubstrings(t, e.run("gangd", "status", "-name", "remember"), "--lr 1", "--lr 2")

	failing := e.command()
	failing.Args = []string{"gangd", "rerun", "-o", e.t.TempDir(), id, "--", "sh", "remember.sh", "--lr", "fail"}
	if out, _ := failing.CombinedOutput(); failing.ProcessState.ExitCode() != 7 {
		t.Errorf("the rerun has %v, want the program's exit code 7:\n%s", failing.ProcessState, out)
	}

	code := filepath.Join(t.TempDir(), "code")
	e.run("gangd", "download", "-project", id, code)
	if got, err := os.ReadFile(filepath.Join(code, "remember.sh")); string(got) != script {
		t.Errorf("the downloaded script is %q (%v), want the uploaded one", got, err)
	}
}

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

// resultsScript writes files to the places that its argument selects.
const resultsScript = `
case $1 in
checkpoint) echo "weights $RANK" >>"$GANGD_CHECKPOINT_DIR/model-$RANK" ;;
both) echo weights >model.pt; echo state >"$GANGD_CHECKPOINT_DIR/state" ;;
*) echo weights >model.pt; echo state >"$GANGD_CHECKPOINT_DIR/state"; echo written; exec sleep infinity ;;
esac
`

const resultsGang = `
gang "results" {
  template      = "custom"
  gpus          = 2
  gpus_per_node = 1
  command       = "sh"
  args          = ["results.sh", %q]
  files         = ["results.sh"]
  %s
}`

// resultsJob starts in its task directory, as in Nomad.
const resultsJob = `
job "results" {
  type = "batch"
  meta { gangd_files = "results.sh" }
  group "one" {
    task "main" {
      driver = "exec"
      config {
        command = "/bin/sh"
        args    = ["-c", "sh $GANGD_FILES_DIR/results.sh %s"]
      }
      resources {
        device "nvidia/gpu" { count = 1 }
      }
    }
  }
}`

// testNoResultIsLost runs programs that ignore GANGD_OUTPUT_DIR.
func testNoResultIsLost(t *testing.T, c *testCluster) {
	c.unprivilegedUser()
	c.run("nomad", "job", "run", "-detach", "jobspecs/custom/custom.nomad.hcl")
	c.run("nomad", "job", "run", "-detach", "jobspecs/jobspec/jobspec.nomad.hcl")
	user := c.tenant("results-user")
	user.env = append(user.env, "PATH="+c.bin+":"+os.Getenv("PATH"))
	c.writeFile("results.sh", resultsScript)
	submit := func(name, text string) string {
		words := strings.Fields(user.run("gangd", "submit", "-detach", c.writeFile(name, text)))
		return words[len(words)-1] // the ID follows any notes
	}
	wantFiles := func(dir string, names ...string) {
		t.Helper()
		found, err := filepath.Glob(filepath.Join(dir, "[^.]*"))
		must(t, err)
		for i := range found {
			found[i] = filepath.Base(found[i])
		}
		if got, want := strings.Join(found, " "), strings.Join(names, " "); got != want {
			t.Errorf("downloaded %q, want %q", got, want)
		}
	}
	download := func(args ...string) string {
		dir := t.TempDir()
		user.run("gangd", append(append([]string{"download"}, args...), dir)...)
		return dir
	}

	first := submit("first.gang.hcl", fmt.Sprintf(resultsGang, "checkpoint", ""))
	c.awaitState(gang.ID(first), waitTimeout, gang.Succeeded)
	requireSubstrings(t, user.run("gangd", "status", first), "gangd download -checkpoint "+first)
	wantFiles(download("-checkpoint", first), "model-0", "model-1")

	dir := t.TempDir()
	resumed := fmt.Sprintf(resultsGang, "checkpoint", fmt.Sprintf("checkpoint { resume_from = %q }", first))
	user.run("gangd", "submit", "-o", dir, c.writeFile("resumed.gang.hcl", resumed))
	requireSubstrings(t, c.readFile(dir, "model-1"), "weights 1\nweights 1")

	dir = t.TempDir()
	output := user.run("gangd", "submit", "-o", dir, c.writeFile("both.gang.hcl", fmt.Sprintf(resultsGang, "both", "")))
	requireSubstrings(t, output, "with the final checkpoint")
	wantFiles(dir, "checkpoint", "model.pt")

	job := submit("both.nomad.hcl", fmt.Sprintf(resultsJob, "both"))
	c.awaitState(gang.ID(job), waitTimeout, gang.Succeeded)
	wantFiles(download(job), "model.pt")
	wantFiles(download("-checkpoint", job), "state")

	withoutFiles := strings.NewReplacer(`meta { gangd_files = "results.sh" }`, "", "sh $GANGD_FILES_DIR/results.sh %s", "touch result").Replace(resultsJob)
	plain := submit("plain.nomad.hcl", withoutFiles)
	c.awaitState(gang.ID(plain), waitTimeout, gang.Succeeded)
	wantFiles(download(plain), "result")

	cancelled := submit("cancelled.nomad.hcl", fmt.Sprintf(resultsJob, "forever"))
	c.awaitFirstAttemptLog(gang.ID(cancelled), "written")
	user.run("gangd", "cancel", cancelled)
	wantFiles(download("-partial", cancelled), "model.pt", "state")
	c.awaitIdle(waitTimeout)
}

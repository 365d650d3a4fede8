package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/ui/uitest"
)

// preemptedScript writes a file that is the same everywhere, and two that differ in each member and attempt.
const preemptedScript = `
printf '\033[32mattempt %s\033[0m started\n' "$GANGD_ATTEMPT"
echo same >config.txt
head -c 100 /dev/urandom >log.txt
head -c 9000000 /dev/urandom >shard
ln -s log.txt latest
echo written
exec sleep 600
`

// followPreemptedRun compares the console with the CLI for a two-node "gangd run" that is preempted, and then
// cancelled. It needs an idle cluster.
func (c *consoleTest) followPreemptedRun(t *testing.T) {
	c.unprivilegedUser()
	c.run("nomad", "job", "run", "-detach", "jobspecs/jobspec/jobspec.nomad.hcl")
	owner := newEngineer(t, c.tenant("studio"), fstest.MapFS{"train.sh": {Data: []byte(preemptedScript)}})
	out, _ := owner.requireRun(0, "-detach", "-name", "victim", "-tier", "background", "-gpus", "16", "-label", "sweep=LR", "--", "sh", "train.sh")
	id := gang.ID(strings.TrimSpace(out))
	c.t.Cleanup(func() { _, _ = c.tryRun("gangd", "cancel", string(id)) }) // the gang may have ended

	c.do("run", c.openGang(id), uitest.Shows(".log", "[0] attempt 1 started"), uitest.Shows(".log", "[0] written"), uitest.Shows(".log", "[1] written"),
		uitest.Until(`document.querySelector("[name=rank]").textContent.match(/Rank \d+/g).join() === "Rank 0,Rank 1"`))
	c.awaitPreemptible(id)
	owner.requireRun(0, "-name", "urgent", "-tier", "interactive", "-gpus", "16", "--", "true")
	c.do("restarted", uitest.Shows(".divider", "Attempt 2"), uitest.Shows(".log", "[1] attempt 2 started"))

	const reason = "last attempt ended: preempted"
	if listed := c.run("gangd", "status", "-label", "sweep=LR"); !strings.Contains(listed, reason) {
		c.t.Fatalf("gangd status lacks %q:\n%s", reason, listed)
	}
	row := tableRow(id)
	c.do("preempted-overview", uitest.Click("nav", "Overview"), uitest.Shows(row, reason), uitest.Shows(row, "attempt 2"))
	c.do("preempted-list", c.open("/gangs?search=SWEEP%3Dlr"), uitest.Shows(row, reason), uitest.Shows(row, "attempt 2"), uitest.Shows(".heading", "1 gang"))
	c.do("earlier-attempt", c.openGang(id))
	c.compareDownloads(id, "Attempt 1", ".attempt-1.partial", "log.txt.member-1", "-attempt", "1")

	c.do("written", uitest.Shows(".log", "[0] written"), uitest.Shows(".log", "[1] written"))
	c.run("gangd", "cancel", string(id))
	c.awaitState(id, waitTimeout, gang.Cancelled)
	c.compareDownloads(id, "Partial output", ".partial", "log.txt.attempt-1.member-1", "-partial")
	c.compareDownloads(id, "Project", ".project", "train.sh", "-project")
}

// compareDownloads downloads a row of the Files card, and requires the files that "gangd download" gives with options.
func (c *consoleTest) compareDownloads(id gang.ID, row, suffix, expectedFile string, options ...string) {
	dir := c.t.TempDir()
	name := string(id) + suffix
	c.do("download"+suffix, uitest.DownloadTo(dir), uitest.Click(fmt.Sprintf("[data-key=%q]", row), "Download"))
	c.eventually(waitTimeout, name+" is downloaded", func() string {
		info, err := os.Stat(filepath.Join(dir, name+".tar"))
		return missingUnless(err == nil && info.Size() > 0, "%v", err)
	})
	c.run("gangd", append(append([]string{"download"}, options...), string(id), filepath.Join(dir, "command"))...)
	compare := exec.Command("sh", "-c", `tar -xf "$0.tar" && test -s "$0/$1" && diff -r --no-dereference -x '.gangd-*' "$0" command`, name, expectedFile)
	compare.Dir = dir
	if out, err := compare.CombinedOutput(); err != nil {
		c.t.Errorf("%s lacks %s, or differs from the command's download: %v\n%s", row, expectedFile, err, out)
	}
}

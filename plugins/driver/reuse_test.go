package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/nomad/plugin"
)

// startReusableLane starts a lane for custom commands, with a file that Nomad has rendered.
func (l *lab) startReusableLane(config string, mounts ...plugin.TaskMount) plugin.TaskConfig {
	c := l.withNomadPermissions(l.shellTask("reused", "false", runAsTenant+"\nprocesses = \"node\"\nallow_overrides = [\"args\", \"memory\"]\n"+config))
	c.Mounts = mounts
	l.must(os.WriteFile(filepath.Join(c.TaskDir(), "local/rendered"), []byte("of the template"), 0o644))
	l.start(c)
	l.awaitReport("the admission request", isAdmit)
	return c
}

func (l *lab) scriptRun(number int, script string) *linkpb.Run {
	run := l.tenantRun(userSpec(acmeID))
	run.Gang = fmt.Sprint("sea-", number)
	run.Overrides = gang.Encode(gang.Overrides{Args: []string{"-ec", script}})
	return run
}

func (l *lab) admitFor(run *linkpb.Run) {
	l.mu.Lock()
	l.reports = nil
	l.mu.Unlock()
	l.order(&linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Admitted{Admitted: &linkpb.Admitted{OpenedFor: run}}})
}

// runScript runs a script as the lane's next gang, and reports whether the lane remains reusable.
func (l *lab) runScript(number int, script string) bool {
	l.t.Helper()
	run := l.scriptRun(number, script)
	l.admitFor(run)
	l.awaitReport("the Ready report", isReady)
	l.order(&linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Run{Run: run}})
	ended := l.awaitReport("the Ended report", isEnded).GetEnded()
	if ended.GetOutcome() != linkpb.Outcome_OUTCOME_SUCCEEDED {
		l.t.Fatalf("%s: %v", script, ended)
	}
	return !ended.GetClosing()
}

func TestReset_KeepsVolumesAndTheTemplatesFiles(t *testing.T) {
	l := newLab(t)
	volume := t.TempDir()
	l.must(os.Chmod(volume, 0o777))
	l.startReusableLane("", plugin.TaskMount{HostPath: volume, TaskPath: "local/volume"})
	for number := range 3 {
		if !l.runScript(number, `cd; grep -q template rendered; mkdir own; ln -s ../volume own/link; ln -s volume link; touch volume/$GANGD_GANG_ID`) {
			t.Fatal("the lane cannot be reused")
		}
	}
	if files := regularFiles(volume); len(files) != 3 {
		t.Errorf("the volume holds %q", files)
	}
}

func TestReset_RetiresALaneThatWasAltered(t *testing.T) {
	for _, script := range []string{"rm -f rendered", "rm -f rendered; echo other >rendered", "mkdir ../new; mv rendered ../new"} {
		l := newLab(t)
		c := l.startReusableLane("")
		if l.runScript(1, "cd; "+script) {
			t.Errorf("the lane can be reused after %q", script)
		}
		l.admitFor(l.scriptRun(2, "true"))
		l.awaitReport("the Closed report", isClosed)
		l.destroy(c.ID)
	}
}

func TestReset_ServesOnlyTheSameTenantAndProfile(t *testing.T) {
	for name, change := range map[string]func(*linkpb.Run){
		"tenant":       func(r *linkpb.Run) { r.Tenant = "globex" },
		"user":         func(r *linkpb.Run) { r.RunAs = userSpec(globexID) },
		"memory":       func(r *linkpb.Run) { r.Overrides = gang.Encode(gang.Overrides{Resources: gang.Need{MemoryMiB: 100}}) },
		"no overrides": func(r *linkpb.Run) { r.Overrides = nil },
	} {
		t.Run(name, func(t *testing.T) {
			l := newLab(t)
			l.startReusableLane("")
			l.runScript(1, "true")
			next := l.scriptRun(2, "true")
			change(next)
			l.admitFor(next)
			if closed := l.awaitReport("the Closed report", isClosed); l.findReport(isReady) != nil {
				t.Errorf("the lane was prepared: %v", closed)
			}
		})
	}
}

func TestReset_KeepsIsolationAndLeaksNothing(t *testing.T) {
	const runs = 25
	l := newLab(t)
	c := l.startReusableLane("private_network = true")
	keeper, err := l.dir(c.ID).Keeper()
	l.must(err)
	countFilesAndThreads := func() int {
		files, _ := os.ReadDir(fmt.Sprintf("/proc/%d/fd", keeper.PID))
		threads, _ := os.ReadDir(fmt.Sprintf("/proc/%d/task", keeper.PID))
		return len(files) + len(threads)
	}
	const view = `echo view $(id -u; cat /proc/self/cgroup; grep NoNew /proc/self/status; grep -c : /proc/net/dev; grep -c " /dev/shm " /proc/mounts) end`
	l.runScript(0, view)
	l.awaitOutput(c.ID, " end\n", 1)
	before := countFilesAndThreads()
	for number := range runs {
		l.runScript(1+number, view)
	}
	l.awaitOutput(c.ID, " end\n", 1+runs)
	_, first, _ := strings.Cut(l.output(c.ID), "view")
	first, _, _ = strings.Cut(first, "\n")
	if strings.Count(l.output(c.ID), first) != 1+runs {
		t.Errorf("the runs differ:\n%s", l.output(c.ID))
	}
	if after := countFilesAndThreads(); after-before >= runs/2 {
		t.Errorf("the keeper's descriptors and threads grew from %d to %d", before, after)
	}
}

func TestReset_RetiresALaneWhoseMemoryIsHeld(t *testing.T) {
	l := newLab(t)
	file := fmt.Sprint("/dev/shm/gangd-test-", os.Getpid())
	defer os.Remove(file)
	c := l.withNomadPermissions(l.shellTask("shared", "false", "processes = \"node\"\nallow_overrides = [\"args\"]"))
	c.User = "nobody"
	c.Resources.MemoryMiB = 256
	l.start(c)
	l.awaitReport("the admission request", isAdmit)
	if !l.runScript(1, "mkdir .cache; head -c 100M /dev/zero >.cache/file") {
		t.Fatal("an ordinary file prevents reuse")
	}
	if _, err := l.driver.ExecTask(t.Context(), c.ID, []string{"/bin/true"}, waitTimeout); err == nil {
		t.Error("Nomad can run a command between two gangs")
	}
	if l.runScript(2, "head -c 100M /dev/zero >"+file) {
		t.Error("the lane is reusable although a file in /dev/shm still holds its memory")
	}
}

// A lane that was reset has none of the next gang's files until it is admitted for that gang.
func TestReset_RefusesARunWithoutAdmission(t *testing.T) {
	l := newLab(t)
	l.startReusableLane("")
	l.runScript(1, "true")
	l.order(&linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Run{Run: l.scriptRun(2, "true")}})
	l.awaitReport("a refusal", func(r *linkpb.KeeperReport) bool { return r.GetRefused() != nil })
}

package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/nomad/plugin"
	"github.com/gangd/gangd/internal/nomad/plugin/plugintest"
	"github.com/gangd/gangd/plugins/driver/process"
)

// shellTask returns a task that runs a script without a launcher.
func (l *lab) shellTask(name, script, config string) plugin.TaskConfig {
	c := l.task(name, "")
	c.DriverConfig = plugintest.Config(l.t, l.driver.TaskConfigSchema(),
		fmt.Sprintf("protocol = \"none\"\ncommand = \"/bin/sh\"\nargs = [\"-c\", %q]\ncheckpoint_settle = \"50ms\"\n%s", script, config))
	return c
}

func (l *lab) awaitOutput(id, text string, count int) {
	l.t.Helper()
	eventually(l.t, "the ranks print "+text, func() bool { return strings.Count(l.output(id), text) == count })
}

// observeSave orders a passive save, and returns the first status of a settled directory.
func (l *lab) observeSave() *linkpb.SaveStatus {
	l.order(&linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Save{Save: &linkpb.Save{Gang: "sea-1", Attempt: 1, AtStep: 1, Barrier: true, Passive: true}}})
	return l.awaitReport("a settled save", func(r *linkpb.KeeperReport) bool {
		return r.GetSaveStatus() != nil && r.GetSaveStatus().Waiting == ""
	}).GetSaveStatus()
}

func (l *lab) releaseSave(s *linkpb.SaveStatus) {
	l.order(&linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Save{Save: &linkpb.Save{Gang: "sea-1", Attempt: 1, AtStep: 1, Barrier: true, Collect: true, Version: s.Version}}})
}

func TestCheckpointDir_SamePathForEveryRankAndAttempt(t *testing.T) {
	l := newLab(t)
	c := l.shellTask("same-path", `d=$GANGD_CHECKPOINT_DIR; echo "$(realpath $d) has [$(cat $d/state)]"
		rm -r $d && mkdir $d && echo $RANK > $d/state && echo saved; sleep 600`, "")
	l.startGang(c, "")
	l.awaitOutput(c.ID, "saved", 2)
	s := l.observeSave()
	if !s.Written || s.Signalled || s.Unhandled == "" || s.Warning != "" {
		t.Errorf("unexpected save status: %v", s)
	}
	l.releaseSave(s)
	key, _ := l.commit(l.awaitReport("the Saved report", isSaved).GetSaved(), "")
	l.order(&linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Yield{Yield: &linkpb.Yield{Gang: "sea-1", Attempt: 1}}})
	l.awaitReport("the Ended report", isEnded)
	l.resume(key)
	l.awaitOutput(c.ID, "| /run/gangd-rank/checkpoint has []", 2)
	for rank := range 2 {
		l.awaitOutput(c.ID, fmt.Sprintf("rank %d | /run/gangd-rank/checkpoint has [%[1]d]", rank), 1)
	}
}

// resumeElsewhere saves a run, and resumes it as another gang in another allocation. Each rank of both gangs prints a
// line that starts with "at". The function returns those lines.
func (l *lab) resumeElsewhere(config func(plugin.TaskConfig) string) (before, after []string) {
	const script = `d=$GANGD_CHECKPOINT_DIR; old=$(cat $d/state); rm -r $d && mkdir $d && echo $RANK >$d/state &&
		echo "at $d $(realpath $d) $RANK [$old]"; sleep 600`
	start := func(name string) plugin.TaskConfig {
		c := l.task(name, "")
		c.DriverConfig = l.shellTask(name, script, config(c)).DriverConfig
		return c
	}
	lines := func(c plugin.TaskConfig) []string {
		l.awaitOutput(c.ID, "| at ", 2)
		return slices.Sorted(slices.Values(regexp.MustCompile(`at /.*`).FindAllString(l.output(c.ID), -1)))
	}
	first := start("first")
	l.startGang(first, "")
	before = lines(first)
	l.releaseSave(l.observeSave())
	key, _ := l.commit(l.awaitReport("the Saved report", isSaved).GetSaved(), "")
	if err := l.driver.DestroyTask(l.t.Context(), first.ID, true); err != nil {
		l.t.Fatal(err)
	}
	l.mu.Lock()
	l.reports = nil
	l.mu.Unlock()

	second := start("second")
	l.start(second)
	l.admit(waitTimeout)
	l.awaitReport("the Ready report", isReady)
	l.order(&linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Run{Run: &linkpb.Run{
		Gang: "sea-2", Attempt: 1, World: 2, Peers: []string{"127.0.0.1", "127.0.0.1"}, BlobUrl: "file://" + l.blobDir, Resume: key,
	}}})
	return before, lines(second)
}

func TestCheckpointDir_SameRealPathBehindALauncher(t *testing.T) {
	for name, launcher := range map[string]string{
		"unknown":    `["env"]`,
		"bubblewrap": `["bwrap", "--ro-bind", "/", "/", "--dev-bind", "/dev", "/dev", "--tmpfs", "/tmp", "--bind", "LOCAL", "LOCAL"]`,
	} {
		t.Run(name, func(t *testing.T) {
			before, after := newLab(t).resumeElsewhere(func(c plugin.TaskConfig) string {
				return "launcher = " + strings.ReplaceAll(launcher, "LOCAL", filepath.Join(c.TaskDir(), "local"))
			})
			for rank := range 2 {
				if want := strings.Replace(before[rank], "[]", fmt.Sprintf("[%d]", rank), 1); after[rank] != want {
					t.Errorf("got %q, want %q", after[rank], want)
				}
			}
		})
	}
}

// A daemon starts the ranks in the host's mount namespace.
func TestCheckpointDir_ReachableWithoutTheKeepersMounts(t *testing.T) {
	l := newLab(t)
	_, after := l.resumeElsewhere(func(plugin.TaskConfig) string {
		return fmt.Sprintf(`launcher = ["nsenter", "--mount=/proc/%d/ns/mnt"]`, os.Getpid())
	})
	for rank, line := range after {
		if !strings.HasPrefix(line, "at "+l.stateDir) || !strings.HasSuffix(line, fmt.Sprintf("[%d]", rank)) {
			t.Errorf("rank %d printed %q", rank, line)
		}
	}
}

// The fake container engine mounts the source of its --volume option in the host's mount namespace, as Docker's daemon would.
func TestCheckpointDir_EngineMountsWhatRanksCannotReplace(t *testing.T) {
	docker := filepath.Join(t.TempDir(), "docker")
	script := fmt.Sprintf(`#!/bin/sh
		source=${3%%:*} target=${3#*:}
		case $source in */local/*) exit 1;; esac
		shift 3
		exec nsenter --mount=/proc/%d/ns/mnt unshare --mount sh -c 'mount --bind "$0" "$1" && shift && exec "$@"' "$source" "$target" "$@"
	`, os.Getpid())
	if err := os.WriteFile(docker, []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	_, after := newLab(t).resumeElsewhere(func(plugin.TaskConfig) string { return fmt.Sprintf(`launcher = [%q, "run"]`, docker) })
	for rank, line := range after {
		if want := fmt.Sprintf("at /run/gangd-rank/checkpoint /run/gangd-rank/checkpoint %d [%[1]d]", rank); line != want {
			t.Errorf("got %q, want %q", line, want)
		}
	}
}

func TestCheckpointDir_TenantReachesItBehindALauncher(t *testing.T) {
	l := newLab(t)
	c := l.shellTask("tenant", `echo $RANK >$GANGD_CHECKPOINT_DIR/state && echo saved; sleep 600`, runAsTenant+"\nlauncher = [\"env\"]")
	l.start(c)
	run := l.tenantRun(userSpec(acmeID))
	l.awaitReport("the admission request", isAdmit)
	l.admitFor(run)
	l.awaitReport("the Ready report", isReady)
	l.order(&linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Run{Run: run}})
	l.awaitOutput(c.ID, "saved", 2)
	saves, _ := filepath.Glob(filepath.Join(l.stateDir, "checkpoints/*/*/checkpoint/state"))
	if len(saves) != 2 {
		t.Fatalf("got checkpoint files %q on the host, want 2", saves)
	}
	if err := os.Chmod(l.stateDir, 0o711); err != nil {
		t.Fatal(err)
	}
	other := &process.Credential{UID: acmeID + 1, GID: acmeID + 1}
	if err := other.Do(func() error { return unix.Stat(saves[0], new(unix.Stat_t)) }); !errors.Is(err, os.ErrPermission) {
		t.Errorf("stat as another user = %v, want a permission error", err)
	}
}

func TestCheckpointDir_FullDiskFailsTheSave(t *testing.T) {
	l := newLab(t)
	c := l.shellTask("full-disk", `head -c 8M /dev/zero > $GANGD_CHECKPOINT_DIR/model; echo saved; sleep 600`, "")
	local := filepath.Join(c.TaskDir(), "local")
	if err := syscall.Mount("tmpfs", local, "tmpfs", 0, "size=4m"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { syscall.Unmount(local, syscall.MNT_DETACH) })
	l.startGang(c, "")
	l.awaitOutput(c.ID, "saved", 2)
	l.releaseSave(l.observeSave())
	if report := l.awaitReport("a failed save", isCommitted).GetCommitted(); !strings.Contains(report.Error, "is full") {
		t.Errorf("got commit report %v, want a failed save", report)
	}
}

// The node's peers have already uploaded the save that the leader chose, while this node's order was delayed.
func TestCheckpointDir_LateOrderDoesNotUploadANewerSave(t *testing.T) {
	l := newLab(t)
	again := filepath.Join(t.TempDir(), "again")
	c := l.shellTask("late-order", `cd $GANGD_CHECKPOINT_DIR; echo 1 > state; echo saved; until [ -e `+again+` ]; do sleep 0.05; done; echo 2 > state; sleep 600`, "")
	l.startGang(c, "")
	l.awaitOutput(c.ID, "saved", 2)
	first := l.observeSave()
	if err := os.WriteFile(again, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	l.awaitReport("the second save", func(r *linkpb.KeeperReport) bool { return r.GetSaveStatus().GetVersion() > first.Version })
	l.releaseSave(first)
	if report := l.awaitReport("a failed save", isCommitted).GetCommitted(); report.Error == "" {
		t.Errorf("got commit report %v, want a failed save", report)
	}
}

// Lightning handles SIGTERM without saving, and may not even exit.
func TestCheckpointDir_IgnoredSIGTERMKeepsProgramsSave(t *testing.T) {
	l := newLab(t)
	c := l.shellTask("unanswered", `trap 'echo terminated' TERM; echo 1 > $GANGD_CHECKPOINT_DIR/state; echo saved; while :; do sleep 0.1; done`, "")
	l.startGang(c, "")
	l.awaitOutput(c.ID, "saved", 2)
	l.order(&linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Save{Save: &linkpb.Save{
		Gang: "sea-1", Attempt: 1, AtStep: 1, Barrier: true, Hold: true, Urgent: true, SelfSaving: true}}})
	l.awaitOutput(c.ID, "terminated", 2)
	s := l.awaitReport("the status of the program's own save", func(r *linkpb.KeeperReport) bool { return r.GetSaveStatus().GetWritten() }).GetSaveStatus()
	if !s.Unanswered || s.Exited || s.Waiting != "" {
		t.Errorf("unexpected save status: %v", s)
	}
}

func TestSharedCheckpointDir_WaitsForTheEarlierAttempt(t *testing.T) {
	l := newLab(t)
	shared := t.TempDir()
	locks := filepath.Join(shared, ".locks/sea-1")
	if err := errors.Join(os.MkdirAll(locks, 0o700), os.MkdirAll(filepath.Join(shared, "sea-1/checkpoint"), 0o700)); err != nil {
		t.Fatal(err)
	}
	frozenKeeper, err := os.Create(filepath.Join(locks, "1"))
	if err != nil || syscall.Flock(int(frozenKeeper.Fd()), syscall.LOCK_SH) != nil {
		t.Fatal("cannot lock: ", err)
	}
	c := l.shellTask("shared", `echo $RANK > $GANGD_CHECKPOINT_DIR/rank-$RANK; echo saved; sleep 600`, fmt.Sprintf("checkpoint_dir = %q", shared))
	l.start(c)
	l.admit(waitTimeout)
	if !l.findReport(isAdmit).GetAdmit().WritesVolume {
		t.Error("the admission request lacks WritesVolume, so the leader would not fence the lane")
	}
	l.awaitReport("the Ready report", isReady)
	l.resume("unused, because the directory exists")
	l.awaitReport("a StoreWait report", func(r *linkpb.KeeperReport) bool { return r.GetStoreWait().GetLocked() })
	if l.findReport(isAccepted) != nil {
		t.Fatal("the ranks started while the earlier attempt held its lock")
	}
	frozenKeeper.Close()
	l.awaitOutput(c.ID, "saved", 2)
	if written, _ := filepath.Glob(filepath.Join(shared, "sea-1/checkpoint/rank-*")); len(written) != 2 {
		t.Errorf("the shared directory has %v", written)
	}
	own, err := os.Open(filepath.Join(locks, "2"))
	if err != nil || syscall.Flock(int(own.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) == nil {
		t.Errorf("the running attempt holds no lock: %v", err)
	}
	own.Close()
}

func TestActivity_QuotesAnUnfinishedLine(t *testing.T) {
	l := newLab(t)
	l.startGang(l.shellTask("progress-bar", `[ $RANK = 1 ] && printf 'epoch 1\n10%%\r20%%'; sleep 600`, ""), "")
	activity := l.awaitReport("the progress bar", func(r *linkpb.KeeperReport) bool { return r.GetActivity().GetLastLine() != "" }).GetActivity()
	if activity.LastLine != "20%" || activity.Rank != 1 {
		t.Errorf("got activity %v, want the unfinished line of rank 1", activity)
	}
}

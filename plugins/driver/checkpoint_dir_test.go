package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/nomad/plugin"
	"github.com/gangd/gangd/internal/nomad/plugin/plugintest"
)

// shell returns a task that runs a script without a launcher.
func (l *lab) shell(name, script, config string) plugin.TaskConfig {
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
	return l.await("a settled save", func(r *linkpb.KeeperReport) bool {
		return r.GetSaveStatus() != nil && r.GetSaveStatus().Waiting == ""
	}).GetSaveStatus()
}

func (l *lab) releaseSave(s *linkpb.SaveStatus) {
	l.order(&linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Save{Save: &linkpb.Save{Gang: "sea-1", Attempt: 1, AtStep: 1, Barrier: true, Collect: true, Version: s.Version}}})
}

func TestCheckpointDir_SamePathForEveryRankAndAttempt(t *testing.T) {
	l := newLab(t)
	c := l.shell("same-path", `d=$GANGD_CHECKPOINT_DIR; echo "$(realpath $d) has [$(cat $d/state)]"
		rm -r $d && mkdir $d && echo $RANK > $d/state && echo saved; sleep 600`, "")
	l.running(c, "")
	l.awaitOutput(c.ID, "saved", 2)
	s := l.observeSave()
	if !s.Written || s.Signalled || s.Unhandled == "" || s.Warning != "" {
		t.Errorf("status: %v", s)
	}
	l.releaseSave(s)
	key, _ := l.commit(l.await("that it is saved", isSaved).GetSaved(), "")
	l.order(&linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Yield{Yield: &linkpb.Yield{Gang: "sea-1", Attempt: 1}}})
	l.await("the end", isEnded)
	l.resume(key)
	l.awaitOutput(c.ID, "| /run/gangd-rank/checkpoint has []", 2)
	for rank := range 2 {
		l.awaitOutput(c.ID, fmt.Sprintf("rank %d | /run/gangd-rank/checkpoint has [%[1]d]", rank), 1)
	}
}

func TestCheckpointDir_LauncherGetsAHostPath(t *testing.T) {
	l := newLab(t)
	c := l.script("host-path", `echo "$GANGD_CHECKPOINT_DIR"; sleep 600`)
	l.running(c, "")
	l.awaitOutput(c.ID, "| "+c.TaskDir(), 2)
	if s := l.observeSave(); !s.Idle || s.Warning != "" {
		t.Errorf("status: %v", s)
	}
}

func TestCheckpointDir_FullDiskFailsTheSave(t *testing.T) {
	l := newLab(t)
	c := l.shell("full-disk", `head -c 8M /dev/zero > $GANGD_CHECKPOINT_DIR/model; echo saved; sleep 600`, "")
	local := filepath.Join(c.TaskDir(), "local")
	if err := syscall.Mount("tmpfs", local, "tmpfs", 0, "size=4m"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { syscall.Unmount(local, syscall.MNT_DETACH) })
	l.running(c, "")
	l.awaitOutput(c.ID, "saved", 2)
	l.releaseSave(l.observeSave())
	if report := l.await("a failed save", isCommitted).GetCommitted(); !strings.Contains(report.Error, "is full") {
		t.Errorf("got %v", report)
	}
}

// Its peers have uploaded the save that the leader chose, while this node's order was delayed.
func TestCheckpointDir_LateOrderDoesNotUploadANewerSave(t *testing.T) {
	l, again := newLab(t), filepath.Join(t.TempDir(), "again")
	c := l.shell("late-order", `cd $GANGD_CHECKPOINT_DIR; echo 1 > state; echo saved; until [ -e `+again+` ]; do sleep 0.05; done; echo 2 > state; sleep 600`, "")
	l.running(c, "")
	l.awaitOutput(c.ID, "saved", 2)
	first := l.observeSave()
	if err := os.WriteFile(again, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	l.await("the second save", func(r *linkpb.KeeperReport) bool { return r.GetSaveStatus().GetVersion() > first.Version })
	l.releaseSave(first)
	if report := l.await("a failed save", isCommitted).GetCommitted(); report.Error == "" {
		t.Errorf("got %v", report)
	}
}

// Lightning handles SIGTERM without saving, and may not even exit.
func TestCheckpointDir_UnansweredSIGTERMLeavesTheOwnSave(t *testing.T) {
	l := newLab(t)
	c := l.shell("unanswered", `trap 'echo terminated' TERM; echo 1 > $GANGD_CHECKPOINT_DIR/state; echo saved; while :; do sleep 0.1; done`, "")
	l.running(c, "")
	l.awaitOutput(c.ID, "saved", 2)
	l.order(&linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Save{Save: &linkpb.Save{
		Gang: "sea-1", Attempt: 1, AtStep: 1, Barrier: true, Hold: true, Urgent: true, SelfSaving: true}}})
	l.awaitOutput(c.ID, "terminated", 2)
	s := l.await("the own save", func(r *linkpb.KeeperReport) bool { return r.GetSaveStatus().GetWritten() }).GetSaveStatus()
	if !s.Unanswered || s.Exited || s.Waiting != "" {
		t.Errorf("status: %v", s)
	}
}

func TestSharedCheckpointDir_WaitsForTheEarlierAttempt(t *testing.T) {
	l, shared := newLab(t), t.TempDir()
	locks := filepath.Join(shared, ".locks/sea-1")
	if err := errors.Join(os.MkdirAll(locks, 0o700), os.MkdirAll(filepath.Join(shared, "sea-1/checkpoint"), 0o700)); err != nil {
		t.Fatal(err)
	}
	frozenKeeper, err := os.Create(filepath.Join(locks, "1"))
	if err != nil || syscall.Flock(int(frozenKeeper.Fd()), syscall.LOCK_SH) != nil {
		t.Fatal("cannot lock: ", err)
	}
	c := l.shell("shared", `echo $RANK > $GANGD_CHECKPOINT_DIR/rank-$RANK; echo saved; sleep 600`, fmt.Sprintf("checkpoint_dir = %q", shared))
	l.start(c)
	l.admit(patience)
	if !l.find(isAdmit).GetAdmit().WritesVolume {
		t.Error("the leader is not told to fence the lane")
	}
	l.await("that it is ready", isReady)
	l.resume("unused, because the directory exists")
	l.await("that it waits", func(r *linkpb.KeeperReport) bool { return r.GetStoreWait().GetLocked() })
	if l.find(isAccepted) != nil {
		t.Fatal("the ranks started beside the earlier attempt")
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
	l.running(l.shell("progress-bar", `[ $RANK = 1 ] && printf 'epoch 1\n10%%\r20%%'; sleep 600`, ""), "")
	activity := l.await("the progress bar", func(r *linkpb.KeeperReport) bool { return r.GetActivity().GetLastLine() != "" }).GetActivity()
	if activity.LastLine != "20%" || activity.Rank != 1 {
		t.Errorf("got %v", activity)
	}
}

func TestCheckpointDir_WarnsOfAnotherPathAfterARestart(t *testing.T) {
	l := newLab(t)
	c := l.script("moved", `echo $RANK >"$GANGD_CHECKPOINT_DIR/state"; echo saved; sleep 600`)
	l.running(c, "")
	l.awaitOutput(c.ID, "saved", 2)
	l.releaseSave(l.observeSave())
	key, _ := l.commit(l.await("that it is saved", isSaved).GetSaved(), "")
	l.order(&linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Yield{Yield: &linkpb.Yield{Gang: "sea-1", Attempt: 1}}})
	l.await("the end", isEnded)
	l.resume(key)
	l.await("that the second attempt began", func(r *linkpb.KeeperReport) bool { return r.GetAccepted().GetAttempt() == 2 })
	l.awaitOutput(c.ID, "saved", 4)
	l.order(&linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Save{Save: &linkpb.Save{Gang: "sea-1", Attempt: 2, AtStep: 2, Barrier: true, Passive: true}}})
	status := l.await("a settled save", func(r *linkpb.KeeperReport) bool {
		return r.GetSaveStatus().GetAttempt() == 2 && r.GetSaveStatus().GetWaiting() == ""
	}).GetSaveStatus()
	if !strings.Contains(status.Warning, "another path") {
		t.Errorf("status: %v", status)
	}
}

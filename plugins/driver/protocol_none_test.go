package main

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/nomad/plugin"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/checkpoint"
)

// script returns a task that runs a shell script instead of a runner, as the child of another shell that handles no signals.
func (l *lab) script(name, text string) plugin.TaskConfig {
	return l.task(name, fmt.Sprintf(`
		protocol = "none"
		launcher = ["/bin/sh", "-c", "/bin/sh -c \"$SCRIPT\"; exit $?"]
		env { SCRIPT = %q }`, text))
}

// counter is a script that counts, and saves its count on SIGUSR1.
const counter = `
	cd "$GANGD_CHECKPOINT_DIR" && n=$(cat state-* 2>/dev/null || echo 0)
	trap 'echo $n > .new && mv .new state-$n' USR1
	echo "from $n"
	while [ $n -lt 100000 ]; do n=$((n + 1)); sleep 0.01; done`

func (l *lab) save(attempt, step uint32) {
	l.order(&linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Save{Save: &linkpb.Save{Gang: "sea-1", Attempt: attempt, AtStep: step, Hold: true}}})
}

// saveBySignal saves step 1 of a program with protocol "none", as the leader of a gang with one member does.
func (l *lab) saveBySignal() *linkpb.ShardsSaved {
	l.t.Helper()
	l.save(1, 1)
	settled := func(r *linkpb.KeeperReport) bool {
		return r.GetSaveStatus().GetWritten() && r.GetSaveStatus().GetWaiting() == ""
	}
	l.releaseSave(l.await("that the save has settled", settled).GetSaveStatus())
	return l.await("that it is saved", isSaved).GetSaved()
}

func (l *lab) output(id string) string {
	content, _ := os.ReadFile(l.dir(id).Output("stdout"))
	return string(content)
}

func isSaved(r *linkpb.KeeperReport) bool     { return r.GetSaved() != nil }
func isCommitted(r *linkpb.KeeperReport) bool { return r.GetCommitted() != nil }

// commit commits the shards that the lane's ranks saved as a checkpoint, and returns its key and its files.
func (l *lab) commit(saved *linkpb.ShardsSaved, model string) (key string, of []checkpoint.File) {
	l.t.Helper()
	m := checkpoint.Manifest{Gang: "sea-1", Model: model, Saved: gang.Saved{Attempt: int(saved.Attempt), Step: int(saved.Step)}}
	l.order(&linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Commit{Commit: &linkpb.Commit{
		Gang: "sea-1", Attempt: saved.Attempt, Step: saved.Step, Manifest: gang.Encode(m), AddOwn: true}}})
	if c := l.await("that it is committed", isCommitted).GetCommitted(); c.Error != "" {
		l.t.Fatalf("committed: %v", c)
	}
	store, err := blob.Open(l.t.Context(), "file://"+l.blobDir)
	if err == nil {
		defer store.Close()
		err = store.ReadManifest(l.t.Context(), m.Point().Key(), &m)
	}
	var trees []checkpoint.Tree
	if err == nil {
		trees, err = m.Trees(l.t.Context(), store)
	}
	if err != nil {
		l.t.Fatal(err)
	}
	return m.Point().Key(), checkpoint.Files(trees)
}

// resume starts the second attempt from a checkpoint.
func (l *lab) resume(key string) {
	l.order(&linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Run{Run: &linkpb.Run{
		Gang: "sea-1", Attempt: 2, World: 2, Peers: []string{"127.0.0.1", "127.0.0.1"},
		Params: []byte(`{}`), BlobUrl: "file://" + l.blobDir, Resume: key,
	}}})
}

// A program with protocol "none" saves its state when it is signalled, is preempted, and resumes from that state.
func TestProtocolNone_SavesAndResumes(t *testing.T) {
	l := newLab(t)
	c := l.script("counter", counter)
	l.running(c, "")
	if !l.find(isAccepted).GetAccepted().Mute {
		t.Error("gangd was not told that no steps will be heard of")
	}
	eventually(t, "both ranks count", func() bool { return strings.Count(l.output(c.ID), "from 0") == 2 })
	key, shards := l.commit(l.saveBySignal(), "")
	if len(shards) != 2 || !strings.HasPrefix(shards[1].Path, "state-") {
		t.Fatalf("saved: %v", shards)
	}
	l.order(&linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Yield{Yield: &linkpb.Yield{Gang: "sea-1", Attempt: 1, Reason: "preempted"}}})
	if ended := l.await("the end", isEnded).GetEnded(); ended.Outcome != linkpb.Outcome_OUTCOME_YIELDED {
		t.Errorf("ended: %v", ended)
	}
	l.resume(key)
	for _, s := range shards {
		want := regexp.MustCompile(fmt.Sprintf(`(?m)rank %d \| from %s$`, s.Rank, strings.TrimPrefix(s.Path, "state-")))
		eventually(t, want.String(), func() bool { return want.MatchString(l.output(c.ID)) })
	}
}

// The signal is not sent to a program without a handler for it, because it would kill the program.
func TestProtocolNone_NoSignalWithoutHandler(t *testing.T) {
	l := newLab(t)
	c := l.script("deaf", `echo up; sleep 600`)
	l.running(c, "")
	eventually(t, "both ranks are up", func() bool { return strings.Count(l.output(c.ID), "up") == 2 })
	l.save(1, 1)
	status := l.await("that it has no handler", func(r *linkpb.KeeperReport) bool { return r.GetSaveStatus().GetUnhandled() != "" }).GetSaveStatus()
	if status.Signalled || !strings.Contains(status.Unhandled, "none of its processes handles SIGUSR1") {
		t.Errorf("status: %v", status)
	}
	if got := l.state(c.ID); got != "busy" {
		t.Errorf("the lane is %s", got)
	}
	began := time.Now()
	l.cancel()
	l.await("the end", isClosed)
	t.Logf("cancelled in %s", time.Since(began).Round(time.Millisecond))
}

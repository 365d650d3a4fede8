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

// wrappedScriptTask returns a task that runs a shell script instead of a runner. The script runs as the child of
// another shell that handles no signals.
func (l *lab) wrappedScriptTask(name, text string) plugin.TaskConfig {
	return l.task(name, fmt.Sprintf(`
		protocol = "none"
		launcher = ["/bin/sh", "-c", "/bin/sh -c \"$SCRIPT\"; exit $?"]
		env { SCRIPT = %q }`, text))
}

// counterScript counts, and saves its count on SIGUSR1.
const counterScript = `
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
	l.releaseSave(l.awaitReport("the status of the settled save", settled).GetSaveStatus())
	return l.awaitReport("the Saved report", isSaved).GetSaved()
}

func (l *lab) output(id string) string {
	content, _ := os.ReadFile(l.dir(id).Output("stdout"))
	return string(content)
}

func isSaved(r *linkpb.KeeperReport) bool     { return r.GetSaved() != nil }
func isCommitted(r *linkpb.KeeperReport) bool { return r.GetCommitted() != nil }

// commit commits the shards that the lane's ranks saved as a checkpoint, and returns its key and its files.
func (l *lab) commit(saved *linkpb.ShardsSaved, model string) (key string, files []checkpoint.File) {
	l.t.Helper()
	m := checkpoint.Manifest{Gang: "sea-1", Model: model, Saved: gang.Saved{Attempt: int(saved.Attempt), Step: int(saved.Step)}}
	l.order(&linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Commit{Commit: &linkpb.Commit{
		Gang: "sea-1", Attempt: saved.Attempt, Step: saved.Step, Manifest: gang.Encode(m), AddOwn: true}}})
	if c := l.awaitReport("the Committed report", isCommitted).GetCommitted(); c.Error != "" {
		l.t.Fatalf("the commit failed: %v", c)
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
	c := l.wrappedScriptTask("counter", counterScript)
	l.startGang(c, "")
	if !l.findReport(isAccepted).GetAccepted().Mute {
		t.Error("the Accepted report does not announce that the program reports no steps")
	}
	eventually(t, "both ranks count", func() bool { return strings.Count(l.output(c.ID), "from 0") == 2 })
	key, shards := l.commit(l.saveBySignal(), "")
	if len(shards) != 2 || !strings.HasPrefix(shards[1].Path, "state-") {
		t.Fatalf("got checkpoint files %v, want one state file for each rank", shards)
	}
	l.order(&linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Yield{Yield: &linkpb.Yield{Gang: "sea-1", Attempt: 1, Reason: "preempted"}}})
	if ended := l.awaitReport("the Ended report", isEnded).GetEnded(); ended.Outcome != linkpb.Outcome_OUTCOME_YIELDED {
		t.Errorf("unexpected Ended report: %v", ended)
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
	c := l.wrappedScriptTask("deaf", `echo up; sleep 600`)
	l.startGang(c, "")
	eventually(t, "both ranks are up", func() bool { return strings.Count(l.output(c.ID), "up") == 2 })
	l.save(1, 1)
	status := l.awaitReport("a save status about the missing signal handler", func(r *linkpb.KeeperReport) bool { return r.GetSaveStatus().GetUnhandled() != "" }).GetSaveStatus()
	if status.Signalled || !strings.Contains(status.Unhandled, "none of its processes handles SIGUSR1") {
		t.Errorf("unexpected save status: %v", status)
	}
	if got := l.state(c.ID); got != "busy" {
		t.Errorf("lane state = %s, want busy", got)
	}
	began := time.Now()
	l.cancel()
	l.awaitReport("the Closed report", isClosed)
	t.Logf("cancelled in %s", time.Since(began).Round(time.Millisecond))
}

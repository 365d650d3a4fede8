package main

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/internal/nomad/plugin"
)

// referenceDir holds the binary of the reference runner until all tests have finished.
var referenceDir string

// buildReferenceRunner builds the reference runner once, and returns its path. A run's params can make that runner misbehave.
var buildReferenceRunner = sync.OnceValues(func() (path string, err error) {
	// Listing the source makes go test's cache depend on it. The cache cannot see what go build reads.
	if err := filepath.WalkDir("../../jobspecs/ddim", func(_ string, _ fs.DirEntry, err error) error { return err }); err != nil {
		return "", err
	}
	referenceDir, err = os.MkdirTemp("", "gangd-ddim")
	if err != nil {
		return "", err
	}
	path = filepath.Join(referenceDir, "ddim")
	if out, err := exec.Command("go", "build", "-o", path, "github.com/gangd/gangd/jobspecs/ddim").CombinedOutput(); err != nil {
		return "", fmt.Errorf("build the reference runner: %w\n%s", err, out)
	}
	return path, nil
})

// referenceTask returns a task that runs the reference runner.
func (l *lab) referenceTask(name, flags, extraConfig string) plugin.TaskConfig {
	l.t.Helper()
	path, err := buildReferenceRunner()
	if err != nil {
		l.t.Fatal(err)
	}
	return l.task(name, fmt.Sprintf(`
		launcher = ["/bin/sh", "-c", "exec $RUNNER"]
		env { RUNNER = %q }
		%s`, path+" "+flags, extraConfig))
}

func (l *lab) runWith(attempt uint32, params, resume string) {
	l.t.Helper()
	l.order(&linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Run{Run: &linkpb.Run{
		Gang: "sea-1", Attempt: attempt, World: 2, Peers: []string{"127.0.0.1", "127.0.0.1"},
		Params: []byte(params), BlobUrl: "file://" + l.blobDir, Resume: resume,
	}}})
}

// requireClosed waits for the lane to close with the given reason. The task's events must contain the reason too,
// without any text quoted from the runner.
func (l *lab) requireClosed(events func() string, reason string) {
	l.t.Helper()
	closed := l.awaitReport("the Closed report", isClosed).GetClosed()
	if !strings.Contains(closed.Reason, reason) {
		l.t.Errorf("the lane closed with reason %q, want %q", closed.Reason, reason)
	}
	eventually(l.t, "the task's events contain the reason", func() bool { return strings.Contains(events(), gang.WithoutQuotes(closed.Reason)) })
}

func TestLane_ClosesIfRunnerIsNeverReady(t *testing.T) {
	for name, c := range map[string]struct {
		task   func(l *lab) plugin.TaskConfig
		before func(l *lab, id string) // runs before the admission
		reason string
	}{
		"another protocol": {
			task:   func(l *lab) plugin.TaskConfig { return l.task("newer", "") },
			reason: fmt.Sprintf("version %d, this keeper %d", runner.Protocol+1, runner.Protocol),
		},
		"no hello": {
			task:   func(l *lab) plugin.TaskConfig { return l.referenceTask("mute", "-mute 1", `ready_timeout = "2s"`) },
			reason: "ready_timeout",
		},
		"socket path is in use": {
			task: func(l *lab) plugin.TaskConfig { return l.task("taken", "") },
			before: func(l *lab, id string) {
				if err := os.WriteFile(l.dir(id).RunnerSocket(1), nil, 0o600); err != nil {
					l.t.Fatal(err)
				}
			},
			reason: "not a socket",
		},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLab(t)
			events := l.collectEvents()
			task := c.task(l)
			l.start(task)
			if c.before != nil {
				c.before(l, task.ID)
			}
			l.admit(waitTimeout)
			l.requireClosed(events, c.reason)
		})
	}
}

// A runner that sends messages or writes output endlessly does not delay a cancel.
func TestCancel_IsNotDelayedByAFlood(t *testing.T) {
	// The messages begin after step 10, because a flood during the dispatch is a protocol violation.
	for _, fault := range []string{`"babble": {"rank": 1, "step": 10}`, `"flood": {"rank": 1, "mb": 100}`} {
		t.Run(fault, func(t *testing.T) {
			l := newLab(t)
			c := l.referenceTask("flood", "", "")
			l.start(c)
			l.admit(waitTimeout)
			l.awaitReport("the Ready report", isReady)
			l.runWith(1, `{"steps": 1000, "step_ms": 50, "frames": 4, "width": 64, "height": 64, `+fault+`}`, "")
			l.awaitReport("a step beyond step 20", func(r *linkpb.KeeperReport) bool { return r.GetStep().GetI() > 20 })
			began := time.Now()
			l.cancel()
			if ended := l.awaitReport("the Ended report", isEnded).GetEnded(); ended.Outcome != linkpb.Outcome_OUTCOME_CANCELLED {
				t.Errorf("unexpected Ended report: %v", ended)
			}
			t.Logf("cancelled in %s", time.Since(began).Round(time.Millisecond))
		})
	}
}

// A runner that reports steps that it has not done is detected once it has no steps left to report.
func TestRunner_FalseStepsAreDetected(t *testing.T) {
	l := newLab(t)
	events := l.collectEvents()
	l.start(l.referenceTask("liar", "", ""))
	l.admit(waitTimeout)
	l.awaitReport("the Ready report", isReady)
	l.runWith(1, `{"steps": 5, "frames": 4, "width": 64, "height": 64, "lie": {"rank": 1, "step": 2, "steps": 2}}`, "")
	l.requireClosed(events, "after step 5")
}

// A damaged checkpoint, or a checkpoint of another model, is distinguished from other errors.
func TestResume_RejectsUnusableCheckpoint(t *testing.T) {
	const params = `{"steps": 200, "step_ms": 20, "frames": 4, "width": 64, "height": 64}`
	for name, c := range map[string]struct {
		model  string // replaces the correct model digest
		damage func(path string) error
		reason string
	}{
		"another model":     {model: "sha256:other", reason: `was saved with the model "sha256:other"`},
		"a truncated shard": {damage: func(path string) error { return os.Truncate(path, 100) }, reason: "corrupt"},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLab(t)
			events := l.collectEvents()
			l.start(l.referenceTask("saver", "", ""))
			l.admit(waitTimeout)
			l.awaitReport("the Ready report", isReady)
			l.runWith(1, params, "")
			l.awaitReport("a step", func(r *linkpb.KeeperReport) bool { return r.GetStep().GetI() > 1 })
			l.save(1, 100)
			saved := l.awaitReport("the Saved report", isSaved).GetSaved()
			if c.model == "" {
				c.model = saved.ModelDigest
			}
			key, shards := l.commit(saved, c.model)
			if c.damage != nil {
				if err := c.damage(filepath.Join(l.blobDir, filepath.Dir(key), shards[1].SHA256+".state")); err != nil {
					t.Fatal(err)
				}
			}
			l.order(&linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Yield{Yield: &linkpb.Yield{Gang: "sea-1", Attempt: 1, Reason: "preempted"}}})
			l.awaitReport("the Ended report", isEnded)
			l.runWith(2, params, key)
			isError := func(r *linkpb.KeeperReport) bool { return r.GetError() != nil }
			if e := l.awaitReport("an error", isError).GetError(); e.Class != runner.ClassBadCheckpoint || !strings.Contains(e.Message, c.reason) {
				t.Errorf("unexpected error report: %v", e)
			}
			l.requireClosed(events, c.reason)
		})
	}
}

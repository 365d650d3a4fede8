package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/node/runner"
)

// lane is the keeper's end of the connection to one rank.
type lane struct {
	t        *testing.T
	conn     *runner.Conn
	exitCode chan int // receives the runner's exit code
}

// openLane is like connectLane, and also waits until the runner is ready.
func openLane(t *testing.T, serve func() int) *lane {
	t.Helper()
	l := connectLane(t, serve)
	if m := l.receive(); m != (runner.Ready{ModelDigest: modelDigest}) {
		t.Fatalf("got %+v, want Ready", m)
	}
	return l
}

// connectLane calls serve in a goroutine to start a runner, and accepts its connection.
func connectLane(t *testing.T, serve func() int) *lane {
	t.Helper()
	t.Setenv("PATH", "") // without ffmpeg, the runner writes a GIF, which is quick
	path := filepath.Join(t.TempDir(), "rank.sock")
	listener, err := runner.Listen(path)
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	t.Setenv(runner.EnvSocket, path)
	l := &lane{t: t, exitCode: make(chan int, 1)}
	go func() { l.exitCode <- serve() }()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	conn, hello, err := listener.Accept(ctx)
	if err != nil || hello.Protocol != runner.Protocol {
		t.Fatalf("got the hello %+v and the error %v, want the current protocol", hello, err)
	}
	t.Cleanup(func() { conn.Close() })
	l.conn = conn
	return l
}

func (l *lane) receive() runner.Message {
	l.t.Helper()
	l.conn.SetReceiveDeadline(time.Now().Add(20 * time.Second))
	m, err := l.conn.Receive()
	if err != nil {
		l.t.Fatal(err)
	}
	return m
}

func (l *lane) send(m runner.Message) {
	l.t.Helper()
	if err := l.conn.Send(m); err != nil {
		l.t.Fatal(err)
	}
}

func (l *lane) sendOrder(attempt int, params json.RawMessage) {
	l.t.Helper()
	orders, err := ordersFor(runner.Attempt{Gang: "sea", Number: attempt}, 1, params, l.t.TempDir())
	if err != nil {
		l.t.Fatal(err)
	}
	l.send(orders[0])
}

// awaitDenoise waits until the run has reached the denoise stage.
func (l *lane) awaitDenoise() {
	l.t.Helper()
	for m := l.receive(); m != (runner.Stage{Attempt: m.(runner.Stage).Attempt, Stage: runner.StageDenoise}); m = l.receive() {
	}
}

// awaitCancelled waits for the end of an attempt that was cancelled.
func (l *lane) awaitCancelled(attempt int) {
	l.t.Helper()
	for {
		switch m := l.receive().(type) {
		case runner.Failure:
			if m.Class != runner.ClassCancelled || m.Number != attempt {
				l.t.Fatalf("got %+v, want the cancellation of this attempt", m)
			}
			return
		case runner.Result:
			l.t.Fatalf("a cancelled run returned the result %+v, want a failure", m)
		}
	}
}

func (l *lane) awaitResult() runner.Result {
	l.t.Helper()
	for {
		switch m := l.receive().(type) {
		case runner.Result:
			return m
		case runner.Failure:
			l.t.Fatalf("got %+v, want a result", m)
		}
	}
}

func (l *lane) drain() {
	l.t.Helper()
	l.send(runner.Drain{})
	if got := <-l.exitCode; got != 0 {
		l.t.Errorf("exit code %d after a drain, want 0", got)
	}
}

// Under a keeper, a cancel interrupts a step that takes minutes, a stale cancel does nothing, and the same process
// renders the next video.
func TestServe_CancelsARunAndRendersTheNext(t *testing.T) {
	l := openLane(t, func() int { return runMain(t.Context(), []string{"-load", "1ms"}) })
	l.sendOrder(1, shortParams(`,"step_ms":600000`))
	l.awaitDenoise()
	l.send(runner.Cancel{Attempt: runner.Attempt{Gang: "sea", Number: 2}})
	l.send(runner.Cancel{Attempt: runner.Attempt{Gang: "sea", Number: 1}})
	l.awaitCancelled(1)
	l.sendOrder(2, shortParams(""))
	result := l.awaitResult()
	if info, err := os.Stat(result.Path); err != nil || info.Size() == 0 || result.Number != 2 || result.Thumbnail == "" {
		t.Errorf("got the result %+v (stat error: %v), want attempt 2 with a video and a thumbnail", result, err)
	}
	l.drain()
}

// A hundred runs in one process give the same videos as runs in fresh processes. This holds although some runs are
// cancelled in the middle of a step, or while paused at a checkpoint.
func TestServe_WarmRunsEqualColdRuns(t *testing.T) {
	videos := make([]json.RawMessage, 5)
	cold := make([]string, len(videos))
	for i := range videos {
		videos[i] = fmt.Appendf(nil, `{"prompt":"a %s in space","seed":%d,"steps":4,"frames":1,"width":64,"height":64,"sampler":%q}`,
			[]string{"fish", "rocket", "star"}[i%3], i, []string{"dpmpp_2m", "dpmpp_2m_sde"}[i%2])
		cold[i] = runGang(t, t.Context(), 1, videos[i], nil, 0).requireVideo(t)
	}
	l := openLane(t, func() int {
		if err := runner.Serve(t.Context(), keeperProgram{quietProgram()}); err != nil {
			t.Error(err)
		}
		return 0
	})
	for n := 1; n <= 100; n++ {
		which := n * 7 % len(videos)
		attempt := runner.Attempt{Gang: "sea", Number: n}
		switch n % 10 {
		case 3: // cancel in the middle of a step
			l.sendOrder(n, withStepMillis(videos[which], 600000))
			l.awaitDenoise()
			l.send(runner.Cancel{Attempt: attempt})
			l.awaitCancelled(n)
		case 6: // cancel while the run is paused at a checkpoint
			l.sendOrder(n, withStepMillis(videos[which], 50))
			l.send(runner.CheckpointOrder{Attempt: attempt, AtStep: 2, Hold: true})
			for m := l.receive(); m.Type() != "checkpoint"; m = l.receive() {
			}
			l.send(runner.Cancel{Attempt: attempt})
			l.awaitCancelled(n)
		default:
			l.sendOrder(n, videos[which])
			data, err := os.ReadFile(l.awaitResult().Path)
			if err != nil || string(data) != cold[which] {
				t.Errorf("the video of run %d differs from that of a fresh process (read error: %v)", n, err)
			}
		}
	}
	l.drain()
}

// withStepMillis returns the params with the given step duration.
func withStepMillis(params json.RawMessage, stepMillis int) json.RawMessage {
	return fmt.Appendf(nil, `%s,"step_ms":%d}`, params[:len(params)-1], stepMillis)
}

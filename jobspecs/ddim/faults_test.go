package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"syscall"
	"testing"

	"github.com/gangd/gangd/internal/node/runner"
)

// A straggler is identified by its own compute time, because its peers only wait longer. The fault follows the GPU,
// whichever rank uses it.
func TestFault_SlowGPU(t *testing.T) {
	o := runGang(t, t.Context(), 3, shortParams(`,"slow":{"gpu":"GPU-1","step":2,"ms":400}`), nil, 0)
	o.video(t)
	for rank, p := range o.progress {
		var millis []float64
		for _, s := range p.steps[2:] {
			millis = append(millis, s.Millis)
		}
		if slow := slices.Min(millis) >= 400; slow != (rank == 1) {
			t.Errorf("rank %d worked for %v ms", rank, millis)
		}
	}
}

func TestFault_AllRanks(t *testing.T) {
	o := runGang(t, t.Context(), 3, shortParams(`,"slow":{"all":true,"step":5,"ms":400}`), nil, 0)
	o.video(t)
	for rank, p := range o.progress {
		if millis := p.steps[5].Millis; millis < 400 {
			t.Errorf("rank %d worked for %v ms in the last step, want at least 400", rank, millis)
		}
	}
}

// The step reports show which rank had non-finite values first, and no video is written.
func TestFault_NonFiniteValues(t *testing.T) {
	o := runGang(t, t.Context(), 3, shortParams(`,"nan":{"rank":1,"step":2}`), nil, 0)
	for rank, p := range o.progress {
		want := []bool{true, true, rank != 1, false, false, false}
		var got []bool
		for _, s := range p.steps {
			got = append(got, s.Finite)
		}
		if !slices.Equal(got, want) {
			t.Errorf("rank %d: finite %v, want %v", rank, got, want)
		}
		var e *runner.Error
		if !errors.As(o.errs[rank], &e) || e.Class != runner.ClassNotFinite || e.Message != "rank 1 has non-finite values since step 3" {
			t.Errorf("rank %d: %v", rank, o.errs[rank])
		}
	}
}

func TestFault_WrongSumChangesTheCRC(t *testing.T) {
	o := runGang(t, t.Context(), 3, shortParams(`,"wrong":{"rank":2,"step":3,"reduced":true}`), nil, 0)
	for i := range 6 {
		peer, same := o.progress[0].steps[i].CRC, o.progress[1].steps[i].CRC
		if own := o.progress[2].steps[i].CRC; same != peer || (own != peer) != (i >= 3) {
			t.Errorf("step %d: CRCs %08x, %08x, %08x", i+1, peer, same, own)
		}
	}
}

func TestFault_LieInflatesReportedSteps(t *testing.T) {
	o := runGang(t, t.Context(), 2, shortParams(`,"lie":{"rank":1,"step":2,"steps":3}`), nil, 0)
	o.video(t)
	var reported []int
	for _, s := range o.progress[1].steps {
		reported = append(reported, s.I)
	}
	if want := []int{1, 2, 6, 6, 6, 6}; !slices.Equal(reported, want) {
		t.Errorf("it says %v, want %v", reported, want)
	}
}

// Silent corruption is detected at the next verified step, and the faulty rank is named, whichever value it corrupts.
func TestVerify_NamesTheFaultyRank(t *testing.T) {
	want := runGang(t, t.Context(), 1, shortParams(""), nil, 0).video(t)
	if runGang(t, t.Context(), 3, shortParams(`,"verify_every":2`), nil, 0).video(t) != want {
		t.Error("another video when the ranks verify each other")
	}
	for _, c := range []struct {
		world, culprit int
		every, from    int // from is the last correct step
		found          int
		more           string
	}{{3, 0, 2, 2, 4, ""}, {3, 2, 4, 4, 6, ""}, {4, 3, 2, 2, 4, `,"reduced":true`}} {
		fault := fmt.Sprintf(`,"verify_every":%d,"wrong":{"gpu":"GPU-%d","step":%d%s}`, c.every, c.culprit, c.from, c.more)
		o := runGang(t, t.Context(), c.world, shortParams(fault), nil, 0)
		for rank, err := range o.errs {
			var e *runner.Error
			if !errors.As(err, &e) || e.Class != runner.ClassCorrupt || !e.Retryable || e.GoodStep != c.from ||
				(e.Rank == nil) != (rank == c.culprit) || e.Rank != nil && *e.Rank != c.culprit {
				t.Errorf("rank %d of %d says %+v, want that rank %d is wrong after step %d", rank, c.world, err, c.culprit, c.from)
			}
			if n := len(o.progress[rank].steps); n != c.found {
				t.Errorf("rank %d of %d ended at step %d, want %d", rank, c.world, n, c.found)
			}
		}
	}
	o := runGang(t, t.Context(), 2, shortParams(`,"verify_every":2,"wrong":{"rank":0}`), nil, 0)
	for rank, err := range o.errs {
		var e *runner.Error
		if !errors.As(err, &e) || e.Class != runner.ClassDisputed || e.Rank == nil || *e.Rank != 1-rank || e.GoodStep != 0 {
			t.Errorf("rank %d of 2 says %+v", rank, err)
		}
	}
}

// cancelingWriter cancels a context once it has received enough bytes.
type cancelingWriter struct {
	remaining int
	cancel    context.CancelFunc
}

func (s *cancelingWriter) Write(data []byte) (int, error) {
	s.remaining -= len(data)
	if s.remaining <= 0 {
		s.cancel()
	}
	return len(data), nil
}

func TestFault_FloodFillsTheLog(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	r := &run{program: quietProgram(), progress: &recorder{}}
	r.log = log.New(&cancelingWriter{3 << 20, cancel}, "", 0)
	r.Flood = &fault{MB: 100}
	if err := r.injectFaults(ctx, 0); err != nil {
		t.Fatal(err)
	}
	<-ctx.Done()
}

func TestFault_BabbleSendsMessagesUntilCancelled(t *testing.T) {
	l := openLane(t, func() int { return start(t.Context(), nil) })
	l.order(1, shortParams(`,"step_ms":600000,"babble":{"rank":0}`))
	for n := 0; n < 1000; {
		if m, is := l.next().(runner.Stage); is && m.Stage == "babble" {
			n++
		}
	}
	l.send(runner.Cancel{Attempt: runner.Attempt{Gang: "sea", Number: 1}})
	l.awaitCancelled(1)
}

func TestFault_LeakAndFork(t *testing.T) {
	var logged bytes.Buffer
	r := &run{program: quietProgram()}
	r.log = log.New(&logged, "", 0)
	r.Leak = &fault{MB: 2}
	r.Fork = &fault{}
	for range 2 {
		if err := r.injectFaults(t.Context(), 0); err != nil {
			t.Fatal(err)
		}
		r.Fork = nil
	}
	if len(r.leaked) != 2 || len(r.leaked[1]) != 2<<20 {
		t.Errorf("two runs leaked %d blocks", len(r.leaked))
	}
	found := regexp.MustCompile(`process (\d+) stays behind`).FindStringSubmatch(logged.String())
	if found == nil {
		t.Fatalf("the log names no process: %s", logged.String())
	}
	child, _ := strconv.Atoi(found[1])
	if session, err := sessionOf(child); err != nil || session != child {
		t.Errorf("process %d is in session %d (%v), want one of its own", child, session, err)
	}
	if err := syscall.Kill(child, syscall.SIGKILL); err != nil {
		t.Error(err)
	}
	syscall.Wait4(child, nil, 0, nil)
}

func sessionOf(pid int) (int, error) {
	session, _, errno := syscall.Syscall(syscall.SYS_GETSID, uintptr(pid), 0, 0)
	if errno != 0 {
		return 0, errno
	}
	return int(session), nil
}

func TestFault_MuteSendsNothing(t *testing.T) {
	path := filepath.Join(t.TempDir(), "rank.sock")
	socket, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	t.Setenv(runner.EnvSocket, path)
	t.Setenv("LOCAL_RANK", "3")
	ctx, cancel := context.WithCancel(t.Context())
	code := make(chan int, 1)
	go func() { code <- start(ctx, []string{"-mute", "3"}) }()
	conn, err := socket.Accept()
	if err != nil {
		t.Fatal(err)
	}
	cancel()
	if said, err := io.ReadAll(conn); err != nil || len(said) > 0 || <-code != 0 {
		t.Errorf("it said %q, %v", said, err)
	}
}

func TestOwnGPU(t *testing.T) {
	for _, c := range []struct{ visible, local, want string }{
		{"GPU-a,GPU-b", "1", "GPU-b"}, {"GPU-a", "1", ""}, {"", "", ""}, {"GPU-a", "", ""},
	} {
		t.Setenv("NVIDIA_VISIBLE_DEVICES", c.visible)
		t.Setenv("LOCAL_RANK", c.local)
		if got := ownGPU(); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

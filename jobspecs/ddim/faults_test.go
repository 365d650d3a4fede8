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

// A straggler is identified by its own compute time, because its peers only wait longer. The fault affects whichever
// rank uses the named GPU.
func TestFault_SlowGPU(t *testing.T) {
	o := runGang(t, t.Context(), 3, shortParams(`,"slow":{"gpu":"GPU-1","step":2,"ms":400}`), nil, 0)
	o.requireVideo(t)
	for rank, progress := range o.progress {
		var millis []float64
		for _, s := range progress.steps[2:] {
			millis = append(millis, s.Millis)
		}
		if slow := slices.Min(millis) >= 400; slow != (rank == 1) {
			t.Errorf("rank %d computed for %v ms; only rank 1 should take 400 ms or more", rank, millis)
		}
	}
}

func TestFault_AllRanks(t *testing.T) {
	o := runGang(t, t.Context(), 3, shortParams(`,"slow":{"all":true,"step":5,"ms":400}`), nil, 0)
	o.requireVideo(t)
	for rank, progress := range o.progress {
		if millis := progress.steps[5].Millis; millis < 400 {
			t.Errorf("rank %d worked for %v ms in the last step, want at least 400", rank, millis)
		}
	}
}

// The step reports show which rank had non-finite values first, and no video is written.
func TestFault_NonFiniteValues(t *testing.T) {
	o := runGang(t, t.Context(), 3, shortParams(`,"nan":{"rank":1,"step":2}`), nil, 0)
	for rank, progress := range o.progress {
		want := []bool{true, true, rank != 1, false, false, false}
		var got []bool
		for _, s := range progress.steps {
			got = append(got, s.Finite)
		}
		if !slices.Equal(got, want) {
			t.Errorf("rank %d: finite %v, want %v", rank, got, want)
		}
		var runErr *runner.Error
		if !errors.As(o.errs[rank], &runErr) || runErr.Class != runner.ClassNotFinite || runErr.Message != "rank 1 has non-finite values since step 3" {
			t.Errorf("rank %d returned %v, want an error that names rank 1 and step 3", rank, o.errs[rank])
		}
	}
}

func TestFault_WrongSumChangesTheCRC(t *testing.T) {
	o := runGang(t, t.Context(), 3, shortParams(`,"wrong":{"rank":2,"step":3,"reduced":true}`), nil, 0)
	for i := range 6 {
		crc0, crc1 := o.progress[0].steps[i].CRC, o.progress[1].steps[i].CRC
		if faultyCRC := o.progress[2].steps[i].CRC; crc1 != crc0 || (faultyCRC != crc0) != (i >= 3) {
			t.Errorf("step %d: the ranks' CRCs are %08x, %08x, %08x; only the last should differ, from step 4 on", i+1, crc0, crc1, faultyCRC)
		}
	}
}

func TestFault_LieInflatesReportedSteps(t *testing.T) {
	o := runGang(t, t.Context(), 2, shortParams(`,"lie":{"rank":1,"step":2,"steps":3}`), nil, 0)
	o.requireVideo(t)
	var reported []int
	for _, s := range o.progress[1].steps {
		reported = append(reported, s.I)
	}
	if want := []int{1, 2, 6, 6, 6, 6}; !slices.Equal(reported, want) {
		t.Errorf("rank 1 reported the steps %v, want %v", reported, want)
	}
}

// Silent corruption is detected at the next verified step, and the faulty rank is named, whichever value it corrupts.
func TestVerify_NamesTheFaultyRank(t *testing.T) {
	want := runGang(t, t.Context(), 1, shortParams(""), nil, 0).requireVideo(t)
	if runGang(t, t.Context(), 3, shortParams(`,"verify_every":2`), nil, 0).requireVideo(t) != want {
		t.Error("the video changes when the ranks verify each other")
	}
	for _, c := range []struct {
		worldSize, culprit  int
		every, lastGoodStep int // every is verify_every, and lastGoodStep is the last correct step
		detectedAtStep      int
		extraFields         string
	}{{3, 0, 2, 2, 4, ""}, {3, 2, 4, 4, 6, ""}, {4, 3, 2, 2, 4, `,"reduced":true`}} {
		fault := fmt.Sprintf(`,"verify_every":%d,"wrong":{"gpu":"GPU-%d","step":%d%s}`, c.every, c.culprit, c.lastGoodStep, c.extraFields)
		o := runGang(t, t.Context(), c.worldSize, shortParams(fault), nil, 0)
		for rank, err := range o.errs {
			var runErr *runner.Error
			if !errors.As(err, &runErr) || runErr.Class != runner.ClassCorrupt || !runErr.Retryable || runErr.GoodStep != c.lastGoodStep ||
				(runErr.Rank == nil) != (rank == c.culprit) || runErr.Rank != nil && *runErr.Rank != c.culprit {
				t.Errorf("rank %d of %d returned %+v, want an error that blames rank %d, with step %d as the last good one", rank, c.worldSize, err, c.culprit, c.lastGoodStep)
			}
			if n := len(o.progress[rank].steps); n != c.detectedAtStep {
				t.Errorf("rank %d of %d ended at step %d, want %d", rank, c.worldSize, n, c.detectedAtStep)
			}
		}
	}
	o := runGang(t, t.Context(), 2, shortParams(`,"verify_every":2,"wrong":{"rank":0}`), nil, 0)
	for rank, err := range o.errs {
		var runErr *runner.Error
		if !errors.As(err, &runErr) || runErr.Class != runner.ClassDisputed || runErr.Rank == nil || *runErr.Rank != 1-rank || runErr.GoodStep != 0 {
			t.Errorf("rank %d of 2 returned %+v, want a dispute with the other rank", rank, err)
		}
	}
}

// cancelingWriter cancels a context once it has received enough bytes.
type cancelingWriter struct {
	remaining int
	cancel    context.CancelFunc
}

func (w *cancelingWriter) Write(data []byte) (int, error) {
	w.remaining -= len(data)
	if w.remaining <= 0 {
		w.cancel()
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
	l := openLane(t, func() int { return runMain(t.Context(), nil) })
	l.sendOrder(1, shortParams(`,"step_ms":600000,"babble":{"rank":0}`))
	for n := 0; n < 1000; {
		if m, is := l.receive().(runner.Stage); is && m.Stage == "babble" {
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
		t.Errorf("two runs leaked %d blocks, want 2 blocks of 2 MiB", len(r.leaked))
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
	go func() { code <- runMain(ctx, []string{"-mute", "3"}) }()
	conn, err := socket.Accept()
	if err != nil {
		t.Fatal(err)
	}
	cancel()
	if received, err := io.ReadAll(conn); err != nil || len(received) > 0 || <-code != 0 {
		t.Errorf("the mute runner sent %q (error %v), want nothing and exit code 0", received, err)
	}
}

func TestOwnGPU(t *testing.T) {
	for _, c := range []struct{ visible, local, want string }{
		{"GPU-a,GPU-b", "1", "GPU-b"}, {"GPU-a", "1", ""}, {"", "", ""}, {"GPU-a", "", ""},
	} {
		t.Setenv("NVIDIA_VISIBLE_DEVICES", c.visible)
		t.Setenv("LOCAL_RANK", c.local)
		if got := ownGPU(); got != c.want {
			t.Errorf("%+v: ownGPU() = %q", c, got)
		}
	}
}

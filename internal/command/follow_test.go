package command

import (
	"bytes"
	"context"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/command/internal/commandtest"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// An interrupt does not cancel the gang, and the output says so.
func TestSubmit_InterruptDoesNotCancel(t *testing.T) {
	sched := &fakeScheduler{lifecycles: map[string][]ganginfo.Status{"sea": lifecycle("sea", gang.Succeeded)[:5]}}
	ctx, interrupt := context.WithCancel(t.Context())
	s := session{args: []string{"submit", "-"}, stdin: testGangHCL, address: startAgent(t, sched)}
	out := &triggerWriter{word: "running", fire: interrupt}
	var errOut bytes.Buffer
	term := &terminal.Terminal{
		In: strings.NewReader(s.stdin), Out: out, Err: &errOut, Now: func() time.Time { return commandtest.Now },
		Width: func() int { return 0 }, Getenv: commandtest.AddressOnly(s.address),
	}
	code := execute(ctx, term, s.args)
	commandtest.CompareGolden(t, "submit-interrupted", transcript(s, code, out.String(), errOut.String()))
}

// triggerWriter calls fire once its output contains word.
type triggerWriter struct {
	bytes.Buffer
	word string
	fire func()
}

func (w *triggerWriter) Write(b []byte) (int, error) {
	n, err := w.Buffer.Write(b)
	if strings.Contains(w.String(), w.word) {
		w.fire()
	}
	return n, err
}

func TestSubmit_FollowsSeveralGangsConcurrently(t *testing.T) {
	sched := &fakeScheduler{lifecycles: map[string][]ganginfo.Status{"sea": lifecycle("sea", gang.Succeeded), "lake": lifecycle("lake", gang.Failed)}}
	src := testGangHCL + strings.Replace(testGangHCL, "sea", "lake", 1)
	code, out, errOut := runCLI(t.Context(), session{args: []string{"submit", "-"}, stdin: src, address: startAgent(t, sched)})
	if code != exit.Refused || errOut != "" {
		t.Errorf("exit %d, %s", code, errOut)
	}
	for _, want := range []string{"==> sea-00000000 succeeded", "==> lake-00000000 failed", "    lake-00000000    +2m10s  running\n", "    sea-00000000     +2m10s  running\n"} {
		if !strings.Contains(out, want) {
			t.Errorf("%q is not in:\n%s", want, out)
		}
	}
}

func TestSubmit_NamesThePlacementOnceEvenIfItMissesTheLaunch(t *testing.T) {
	for _, missed := range [][]gang.State{nil, {gang.Launching}, {gang.Launching, gang.Running, gang.Finishing}} {
		seen := slices.DeleteFunc(lifecycle("sea", gang.Succeeded), func(s ganginfo.Status) bool { return slices.Contains(missed, s.State) })
		sched := &fakeScheduler{lifecycles: map[string][]ganginfo.Status{"sea": seen}}
		_, out, _ := runCLI(t.Context(), session{args: []string{"submit", "-"}, stdin: testGangHCL, address: startAgent(t, sched)})
		if strings.Count(out, "launching on") != 1 {
			t.Errorf("after missing the states %v, want one line with the placement, got:\n%s", missed, out)
		}
	}
}

// A broken stream is reopened until the gang has ended.
func TestSubmit_ReopensABrokenStream(t *testing.T) {
	sched := &fakeScheduler{lifecycles: map[string][]ganginfo.Status{"sea": lifecycle("sea", gang.Succeeded)}}
	sched.brokenStreams.Store(1)
	code, out, errOut := runCLI(t.Context(), session{args: []string{"submit", "-"}, stdin: testGangHCL, address: startAgent(t, sched)})
	if code != exit.OK || strings.Count(out, "succeeded") != 1 || sched.brokenStreams.Load() > 0 {
		t.Errorf("exit %d:\n%s%s", code, out, errOut)
	}
}

// A leader that loses its lock closes its streams, and for a moment there is no leader.
func TestSubmit_FollowsAcrossAFailover(t *testing.T) {
	t.Parallel()
	sched := &fakeScheduler{lifecycles: map[string][]ganginfo.Status{"sea": lifecycle("sea", gang.Succeeded)}}
	sched.brokenStreams.Store(1)
	sched.leaderlessStreams.Store(2)
	code, out, errOut := runCLI(t.Context(), session{args: []string{"submit", "-"}, stdin: testGangHCL, address: startAgent(t, sched)})
	if code != exit.OK || strings.Count(out, "succeeded") != 1 || sched.leaderlessStreams.Load() > 0 || strings.Count(out, gang.ErrNotLeading.Error()) != 1 {
		t.Errorf("exit %d:\n%s%s", code, out, errOut)
	}
}

func TestSubmit_RetriesABusyAgent(t *testing.T) {
	t.Parallel()
	for _, busyErr := range []error{gang.ErrOverloaded, gang.ErrNotNow} {
		sched := &fakeScheduler{busyErr: busyErr}
		sched.busySubmits.Store(2)
		address := startAgent(t, sched)
		errOut := new(bytes.Buffer)
		submit := func(retryTimeout time.Duration) int {
			return execute(t.Context(), &terminal.Terminal{
				In: strings.NewReader(testGangHCL), Out: new(bytes.Buffer), Err: errOut, Now: time.Now,
				Getenv: commandtest.AddressOnly(address), RetryTimeout: retryTimeout,
			}, []string{"submit", "-detach", "-"})
		}
		if code := submit(0); code != exit.Refused || !strings.Contains(errOut.String(), busyErr.Error()) {
			t.Errorf("without retries: exit %d, want a refusal: %s", code, errOut)
		}
		if code := submit(10 * time.Second); code != exit.OK || sched.busySubmits.Load() >= 0 {
			t.Errorf("%v: exit %d: %s", busyErr, code, errOut)
		}
	}
}

func TestConnect_ReportsAnUnreachableAgent(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l.Close()
	code, _, errOut := runCLI(t.Context(), session{args: []string{"status"}, address: l.Addr().String()})
	if code != exit.Refused || !strings.Contains(errOut, "at http://"+l.Addr().String()+": ") || !strings.Contains(errOut, "GANGD_ADDR") {
		t.Errorf("exit %d: %s", code, errOut)
	}
}

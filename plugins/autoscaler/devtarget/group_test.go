package main

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

type recordingHost struct {
	mu      sync.Mutex
	calls   []string
	failure error
}

func (h *recordingHost) boot(m machine) error      { return h.record("boot " + m.Name) }
func (h *recordingHost) notify(m machine) error    { return h.record("notify " + m.Name) }
func (h *recordingHost) terminate(m machine) error { return h.record("terminate " + m.Name) }

func (h *recordingHost) record(call string) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.calls = append(h.calls, call)
	return h.failure
}

// fixture is a group of size 2 whose possible machines are a, b and c.
type fixture struct {
	*group
	t        *testing.T
	now      time.Time
	recorder recordingHost
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{t: t, now: time.Unix(1e9, 0)}
	dir := t.TempDir()
	must(t, os.Mkdir(filepath.Join(dir, "machines"), 0o755))
	for _, name := range []string{"a.hcl", "a.env", "b.hcl", "c.hcl"} {
		must(t, os.WriteFile(filepath.Join(dir, "machines", name), nil, 0o644))
	}
	f.open(dir)
	must(t, f.grow(2))
	return f
}

func (f *fixture) open(dir string) {
	var err error
	f.group, err = openGroup(dir, &f.recorder, hclog.NewNullLogger())
	must(f.t, err)
}

func (f *fixture) setControl(control, value string) {
	must(f.t, os.WriteFile(filepath.Join(f.dir, control), []byte(value), 0o644))
}

// checkCallsAfter advances the clock by d, and checks the sorted calls to the host since the last check.
func (f *fixture) checkCallsAfter(d time.Duration, want ...string) {
	f.t.Helper()
	f.now = f.now.Add(d)
	must(f.t, f.reconcile(f.now))
	slices.Sort(f.recorder.calls)
	if !slices.Equal(f.recorder.calls, want) {
		f.t.Fatalf("got calls %q, want %q", f.recorder.calls, want)
	}
	f.recorder.calls = nil
}

func TestGroup_BootDelaySurvivesARestart(t *testing.T) {
	f := newFixture(t)
	f.setControl("boot_delay", "\ufeff10s\r\n")
	f.checkCallsAfter(0)
	f.open(f.dir)
	f.checkCallsAfter(9 * time.Second)
	if ids := f.inServiceIDs(); len(ids) != 0 || f.size() != 2 {
		t.Errorf("while booting: size %d, in service %v", f.size(), ids)
	}
	f.checkCallsAfter(time.Second, "boot a", "boot b")
	f.open(f.dir)
	f.checkCallsAfter(time.Hour)
}

func TestGroup_ReplacesReclaimedMachinesWhenStockReturns(t *testing.T) {
	f := newFixture(t)
	f.checkCallsAfter(0, "boot a", "boot b")
	old := f.inServiceIDs()
	f.setControl("stock", "0")
	f.setControl("reclaim", "30s")
	f.checkCallsAfter(0, "notify a", "notify b")
	f.checkCallsAfter(29 * time.Second)
	f.checkCallsAfter(time.Second, "terminate a", "terminate b")
	f.checkCallsAfter(time.Hour)
	f.setControl("stock", "1")
	f.checkCallsAfter(0, "boot a")
	if id := f.inServiceIDs()[0]; slices.Contains(old, id) {
		t.Errorf("the replacement reuses node ID %s", id)
	}
}

func TestGroup_DoesNotReplaceRemovedMachines(t *testing.T) {
	f := newFixture(t)
	f.checkCallsAfter(0, "boot a", "boot b")
	must(t, f.remove(f.now, f.inServiceIDs()[:1]))
	f.checkCallsAfter(time.Hour, "terminate a")
	must(t, f.grow(3))
	f.checkCallsAfter(0, "boot a", "boot c")
	if err := f.grow(4); err == nil || f.current.Load().Ordered != 4 {
		t.Errorf("growth beyond the maximum: %v, with state %+v", err, f.current.Load())
	}
}

func TestGroup_ReplacesMachinesThatFailToBoot(t *testing.T) {
	f := newFixture(t)
	f.recorder.failure = errors.New("port in use")
	if err := f.reconcile(f.now); !errors.Is(err, f.recorder.failure) {
		t.Fatalf("got %v, want the host's error", err)
	}
	f.recorder.failure = nil
	f.recorder.calls = nil
	f.checkCallsAfter(0, "terminate a", "terminate b")
	f.checkCallsAfter(0, "boot a", "boot b")
}

func TestGroup_PausesOnInvalidControlFiles(t *testing.T) {
	for _, c := range [][2]string{{"stock", ""}, {"stock", "-1"}, {"stock", "many"}, {"boot_delay", "10"}, {"reclaim", "-1ns"}} {
		f := newFixture(t)
		f.setControl(c[0], c[1])
		if err := f.reconcile(f.now); err == nil || !strings.Contains(err.Error(), c[0]+": invalid value") || len(f.recorder.calls) > 0 {
			t.Errorf("%s = %q: got %v after calls %q", c[0], c[1], err, f.recorder.calls)
		}
	}
}

package gpu

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
)

// inventories collects the inventories that a monitor publishes.
type inventories struct {
	mu  sync.Mutex
	all []Inventory
}

func (i *inventories) add(inv Inventory) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.all = append(i.all, inv)
}

func (i *inventories) count() int {
	i.mu.Lock()
	defer i.mu.Unlock()
	return len(i.all)
}

func (i *inventories) newest() Inventory {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.all[len(i.all)-1]
}

// unhealthy lists the unhealthy GPUs of the newest inventory. ok is false before the first inventory.
func (i *inventories) unhealthy() (indexes []int, ok bool) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if len(i.all) == 0 {
		return nil, false
	}
	for _, s := range i.all[len(i.all)-1].GPUs {
		if !s.Healthy {
			indexes = append(indexes, s.GPU.Index)
		}
	}
	return indexes, true
}

func eventually(t *testing.T, limit time.Duration, what string, condition func() bool) {
	t.Helper()
	deadline := time.NewTimer(limit)
	defer deadline.Stop()
	tick := time.NewTicker(2 * time.Millisecond)
	defer tick.Stop()
	for !condition() {
		select {
		case <-deadline.C:
			t.Fatalf("timed out after %v waiting for: %s", limit, what)
		case <-tick.C:
		}
	}
}

// awaitUnhealthy waits until exactly the GPUs with the indexes in want are unhealthy. It fails the test after limit.
func (i *inventories) awaitUnhealthy(t *testing.T, limit time.Duration, want ...int) {
	t.Helper()
	var got []int
	defer func() {
		if t.Failed() {
			t.Logf("unhealthy GPUs = %v, want %v", got, want)
		}
	}()
	eventually(t, limit, "the expected unhealthy GPUs", func() bool {
		indexes, ok := i.unhealthy()
		got = indexes
		return ok && slices.Equal(got, want)
	})
}

func runMonitor(t *testing.T, m *Monitor) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		m.Run(ctx)
	}()
	t.Cleanup(func() {
		cancel()
		<-done
	})
}

// Faults and recoveries in the fault file reach the published inventory.
func TestMonitor_PublishesFaultsAndRecoveries(t *testing.T) {
	path := filepath.Join(t.TempDir(), "faults")
	appendLines(t, path, "xid 119 gpu 6")
	var got inventories
	m, err := NewMonitor(MonitorConfig{
		Library: openMock(t, Mock{FaultFile: path}), Changed: got.add, Log: hclog.NewNullLogger(),
	})
	if err != nil {
		t.Fatal(err)
	}
	runMonitor(t, m)
	got.awaitUnhealthy(t, 2*time.Second, 6)
	if got.count() != 1 {
		t.Errorf("%d inventories before anything changed, want 1", got.count())
	}
	const budget = time.Second
	for _, step := range []struct {
		line string
		bad  []int
	}{
		{"recover gpu 6", nil},
		{"xid 119 gpu 2", []int{2}},
		{"xid 48 gpu 3", []int{2, 3}},
		{"recover gpu 2", []int{3}},
		{"recover all", nil},
		{"xid 79 gpu 1", []int{0, 1, 2, 3, 4, 5, 6, 7}},
		{"recover gpu 1", nil},
		{"xid 74 gpu 0", []int{0, 1, 2, 3, 4, 5, 6, 7}},
		{"recover gpu 0", nil},
		{"xid 154 gpu 5 action reset", []int{5}},
		{"recover gpu 5", nil},
		{"remap pending gpu 5", []int{5}},
		{"ecc gpu 6", []int{5, 6}},
		{"recover all", nil},
	} {
		appendLines(t, path, step.line)
		got.awaitUnhealthy(t, budget, step.bad...)
	}
	if v := got.newest().DriverVersion; v != "550.54.15" {
		t.Errorf("driver version %q", v)
	}
}

// If one GPU hangs from the start, the monitor still finds the faults of the others.
func TestMonitor_FindsFaultsWhileAnotherGPUHangs(t *testing.T) {
	path := filepath.Join(t.TempDir(), "faults")
	appendLines(t, path, "hang gpu 1")
	var got inventories
	m, err := NewMonitor(MonitorConfig{
		Library: openMock(t, Mock{FaultFile: path}), Changed: got.add, Log: hclog.NewNullLogger(),
	})
	if err != nil {
		t.Fatal(err)
	}
	runMonitor(t, m)
	t.Cleanup(func() { appendLines(t, path, "recover all") })
	got.awaitUnhealthy(t, 2*firstProbesTimeout)
	appendLines(t, path, "xid 119 gpu 2")
	got.awaitUnhealthy(t, 5*time.Second, 2)
}

// Every event of a burst takes effect.
func TestMonitor_HandlesEventBursts(t *testing.T) {
	path := filepath.Join(t.TempDir(), "faults")
	var got inventories
	m, err := NewMonitor(MonitorConfig{
		Library: openMock(t, Mock{FaultFile: path}), Changed: got.add, Log: hclog.NewNullLogger(),
	})
	if err != nil {
		t.Fatal(err)
	}
	runMonitor(t, m)
	got.awaitUnhealthy(t, 2*time.Second)
	var lines []string
	for range 500 {
		lines = append(lines, "xid 31 gpu 4", "xid 43 gpu 5")
	}
	appendLines(t, path, append(lines, "xid 109 gpu 7")...)
	got.awaitUnhealthy(t, time.Second, 7)
	if got.count() != 2 {
		t.Errorf("%d inventories, want 2: application faults change nothing", got.count())
	}
}

// fakeSource is a driver whose events and probe results the test controls.
type fakeSource struct {
	mu       sync.Mutex
	probes   map[string]Probe
	hang     map[string]chan struct{}
	watches  int
	watchErr error // if set, watch fails with this error
	events   chan Event
	broken   chan error
}

func newFakeSource() *fakeSource {
	return &fakeSource{probes: map[string]Probe{}, hang: map[string]chan struct{}{}, events: make(chan Event, 10), broken: make(chan error)}
}

func (s *fakeSource) set(uuid string, p Probe) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.probes[uuid] = p
}

func (s *fakeSource) Probe(uuid string) Probe {
	s.mu.Lock()
	hang := s.hang[uuid]
	s.mu.Unlock()
	if hang != nil {
		<-hang
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.probes[uuid]
}

func (s *fakeSource) watch([]GPU) (eventWatch, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.watches++
	if s.watchErr != nil {
		return nil, s.watchErr
	}
	return s, nil
}

func (s *fakeSource) Watched(string) bool { return true }
func (s *fakeSource) Close() error        { return nil }

func (s *fakeSource) Wait(timeout time.Duration) (Event, error) {
	select {
	case e := <-s.events:
		return e, nil
	case err := <-s.broken:
		return Event{}, err
	case <-time.After(timeout):
		return Event{}, ErrNoEvent
	}
}

func startFakeMonitor(t *testing.T, s *fakeSource, p Policy) *inventories {
	t.Helper()
	var got inventories
	runMonitor(t, newMonitor(s, fourGPUs(), "1.2", MonitorConfig{Policy: p, Changed: got.add, Log: hclog.NewNullLogger()}))
	return &got
}

// Without events, polls find the fault and the recovery.
func TestMonitor_PollsWithoutEvents(t *testing.T) {
	s := newFakeSource()
	s.watchErr = errors.New("not supported")
	got := startFakeMonitor(t, s, Policy{Poll: time.Hour, PollUnwatched: 5 * time.Millisecond, Retry: 5 * time.Millisecond, RetryMax: 20 * time.Millisecond, ProbesWithoutAction: 1})
	got.awaitUnhealthy(t, time.Second)
	s.set("GPU-2", Probe{Action: ActionReset})
	got.awaitUnhealthy(t, time.Second, 2)
	s.set("GPU-2", Probe{})
	got.awaitUnhealthy(t, time.Second)
}

// Faults that occurred while the watch was broken are found once it is restored.
func TestMonitor_ProbesAfterWatchFailure(t *testing.T) {
	s := newFakeSource()
	never := Policy{Poll: time.Hour, PollUnwatched: time.Hour, Retry: time.Hour, RetryMax: time.Hour, ProbesWithoutAction: 1}
	got := startFakeMonitor(t, s, never)
	got.awaitUnhealthy(t, time.Second)
	s.set("GPU-3", Probe{Action: ActionReset})
	s.broken <- errors.New("broken")
	got.awaitUnhealthy(t, time.Second, 3)
	eventually(t, 3*time.Second, "a second watch", func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.watches == 2
	})
	s.events <- Event{UUID: "GPU-0", XID: 119}
	got.awaitUnhealthy(t, time.Second, 0, 3)
}

// A GPU that hangs NVML delays neither the inventory nor the events of other GPUs.
func TestMonitor_IsNotBlockedByAHungProbe(t *testing.T) {
	s := newFakeSource()
	hang := make(chan struct{})
	s.hang["GPU-1"] = hang
	got := startFakeMonitor(t, s, testPolicy)
	t.Cleanup(func() { close(hang) })
	got.awaitUnhealthy(t, 2*firstProbesTimeout)
	s.events <- Event{UUID: "GPU-0", XID: 119}
	got.awaitUnhealthy(t, time.Second, 0)
}

// An event without an XID triggers an immediate probe.
func TestMonitor_ProbesAfterANonXIDEvent(t *testing.T) {
	s := newFakeSource()
	got := startFakeMonitor(t, s, Policy{Poll: time.Hour, PollUnwatched: time.Hour, Retry: time.Hour, RetryMax: time.Hour})
	got.awaitUnhealthy(t, time.Second)
	s.set("GPU-1", Probe{Err: errors.New("lost")})
	s.events <- Event{UUID: "GPU-1"}
	got.awaitUnhealthy(t, time.Second, 1)
	if r := got.newest().GPUs[1].Reason; !strings.Contains(r, "not responding: lost") {
		t.Errorf("reason %q", r)
	}
}

package leader

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/coordinator"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/recovery"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/scheduler"
)

// harness runs a Loop against fakes of Consul, Nomad, the nodes and the blob store, which can be made to block or fail.
type harness struct {
	loop *Loop

	mu             sync.Mutex
	kv             map[string][]byte
	terms          uint64
	commitGate     chan struct{} // if set, commits block until it is closed
	ignoreCancel   bool          // blocked commits ignore the end of their term
	commitErr      error         // the error of the next commit, which first writes durableBatches batches
	durableBatches int
	lost           chan struct{} // closing it ends the current term
	calls          []string      // Nomad and blob store calls, in order of completion
	openGate       chan struct{} // if set, OpenLane blocks until it is closed
	purgeGate      chan struct{} // if set, PurgeLane blocks until it is closed
	inFlight       int           // Nomad calls in flight
	opened         []msg.OpenLane
	openErr        error // returned by OpenLane if the order names a template version
	templateErr    error // returned by CheckTemplate
	orders         []msg.Action
	resigns        int
	watchErr       error        // if set, Watch returns this error immediately
	log            bytes.Buffer // error-level log output
}

func newHarness() *harness {
	h := &harness{kv: make(map[string][]byte)}
	h.loop = NewLoop(LoopConfig{
		Core: coordinator.Config{
			Rules:        scheduler.Config{Levels: []string{"leaf"}, Tiers: []scheduler.Tier{{Name: "production", Priority: 200}}},
			ReadyTimeout: time.Minute, Lease: 15 * time.Second, MaxQueue: 100, MaxFinished: 100,
		},
		Store: h, Nomad: h, Nodes: h, Blobs: h, Log: hclog.New(&hclog.LoggerOptions{Level: hclog.Error, Output: &h.log}),
	})
	return h
}

func (h *harness) Campaign(ctx context.Context) (Term, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.terms++
	h.lost = make(chan struct{})
	return &fakeTerm{h, gang.Fence{Epoch: 1, Index: h.terms}, h.lost}, ctx.Err()
}

func (h *harness) Load(_ context.Context, prefix string) ([]recovery.KV, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	var out []recovery.KV
	for key, value := range h.kv {
		if len(key) > len(prefix) && key[:len(prefix)] == prefix {
			out = append(out, recovery.KV{Key: key, Value: value})
		}
	}
	return out, nil
}

type fakeTerm struct {
	*harness
	fence gang.Fence
	lost  chan struct{}
}

func (t *fakeTerm) Fence() gang.Fence     { return t.fence }
func (t *fakeTerm) SealKey() gang.SealKey { return "" }
func (t *fakeTerm) Lost() <-chan struct{} { return t.lost }

func (t *fakeTerm) Resign(context.Context) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.resigns++
	return nil
}

func (t *fakeTerm) Commit(ctx context.Context, batches []gang.Batch) (int, error) {
	t.mu.Lock()
	hold := t.commitGate
	fail := t.commitErr
	durable := t.durableBatches
	if t.ignoreCancel {
		ctx = context.WithoutCancel(ctx)
	}
	t.commitErr = nil
	t.mu.Unlock()
	if hold != nil {
		select {
		case <-hold:
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
	if fail != nil {
		batches = batches[:durable]
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, batch := range batches {
		for _, c := range batch {
			if _, exists := t.kv[c.Key]; exists && c.Create {
				return 0, fmt.Errorf("create %s: it is there", c.Key)
			}
			if c.Value == nil {
				delete(t.kv, c.Key)
			} else {
				t.kv[c.Key] = c.Value
			}
		}
	}
	return len(batches), fail
}

func (h *harness) CheckTemplate(_ context.Context, name string) (msg.Template, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.templateErr != nil {
		return msg.Template{}, h.templateErr
	}
	if name != "ddim" {
		return msg.Template{}, fmt.Errorf("no job %q: %w", name, msg.ErrTemplate)
	}
	return msg.Template{Version: 7, Estimate: 90 * time.Second, ReadyTimeout: 10 * time.Minute}, nil
}

func (h *harness) OpenLane(_ context.Context, o msg.OpenLane) (uint64, error) {
	h.recordCall("open "+o.Job, &h.openGate)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.opened = append(h.opened, o)
	if o.TemplateVersion != 0 {
		return o.TemplateVersion, h.openErr
	}
	return 1, nil
}

func (h *harness) HoldNode(context.Context, string) error { return nil }

func (h *harness) PurgeLane(_ context.Context, job string) error {
	h.recordCall("purge "+job, &h.purgeGate)
	return nil
}

func (h *harness) recordCall(what string, gate *chan struct{}) {
	h.mu.Lock()
	h.inFlight++
	wait := *gate
	h.mu.Unlock()
	if wait != nil {
		<-wait
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.inFlight--
	h.calls = append(h.calls, what)
}

// Watch reports one node with 8 GPUs.
func (h *harness) Watch(ctx context.Context, observe func(msg.Input)) error {
	h.mu.Lock()
	watchErr := h.watchErr
	h.mu.Unlock()
	if watchErr != nil {
		return watchErr
	}
	observeNode(observe)
	<-ctx.Done()
	return ctx.Err()
}

func observeNode(observe func(msg.Input)) {
	v := msg.NodeView{ID: "node-0", Name: "n", Ready: true, Eligible: true, Domains: []string{"l0"}, Devices: make(map[string]msg.GPUView)}
	var gpus []msg.GPUView
	var uuids []string
	for i := range 8 {
		g := msg.GPUView{UUID: fmt.Sprint("GPU-", i), Index: i, Model: "H100-80GB", MemoryMiB: 81559, Healthy: true}
		v.Devices[g.UUID] = g
		gpus = append(gpus, g)
		uuids = append(uuids, g.UUID)
	}
	observe(msg.NodesListed{Nodes: []msg.NodeView{v}})
	observe(msg.Inventory{GPUs: gpus})
	observe(msg.LaneJobsListed{})
	observe(msg.DriverUp{UUIDs: uuids})
}

func (h *harness) Order(a msg.Action) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.orders = append(h.orders, a)
	return true
}

func (h *harness) Lead(bool, gang.Sealed)             {}
func (h *harness) Heard(string) (time.Duration, bool) { return time.Second, true }

func (h *harness) Publish(_ context.Context, key string, m msg.Manifest) (msg.Manifest, error) {
	h.withLock(func() { h.calls = append(h.calls, "publish "+key) })
	return m, nil
}

// withLock calls f while it holds the harness's mutex.
func (h *harness) withLock(f func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	f()
}

// withLoop runs a loop in virtual time until f returns.
func withLoop(t *testing.T, f func(t *testing.T, ctx context.Context, h *harness), options ...func(*LoopConfig)) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		h := newHarness()
		for _, set := range options {
			set(&h.loop.cfg)
		}
		done := make(chan error, 1)
		go func() { done <- h.loop.Run(ctx) }()
		h.waitUntilReady(t, ctx)
		synctest.Wait() // the term's goroutines have read their configuration
		f(t, ctx, h)
		cancel()
		if err := <-done; err != nil && !errors.Is(err, context.Canceled) {
			t.Errorf("Run: %v", err)
		}
	})
}

// waitUntilReady waits until the loop is the leader and accepts submissions.
func (h *harness) waitUntilReady(t *testing.T, ctx context.Context) {
	t.Helper()
	for range 100 {
		if n, err := h.loop.Nodes(ctx); err == nil && len(n) == 1 && n[0].Free == 8 {
			return
		}
		time.Sleep(100 * time.Millisecond) // virtual time
	}
	t.Fatal("the loop did not start to schedule")
}

func TestSubmit_RespondsOnlyOnceDurable(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, h *harness) {
		hold := make(chan struct{})
		h.withLock(func() { h.commitGate = hold })
		answered := make(chan []ganginfo.Status, 1)
		go func() {
			statuses, err := h.loop.Submit(ctx, []gang.Spec{simSpec(8, 8)})
			if err != nil {
				t.Error(err)
			}
			answered <- statuses
		}()
		synctest.Wait()
		select {
		case <-answered:
			t.Fatal("Submit returned before its commit finished")
		default:
		}
		if len(h.calls) > 0 {
			t.Fatalf("Nomad is called before the intent is written: %v", h.calls)
		}
		h.withLock(func() { h.commitGate = nil })
		close(hold)
		id := (<-answered)[0].ID
		if h.kv[gang.RecordKey(id)] == nil || h.kv[gang.SpecKey(id)] == nil {
			t.Errorf("the store has no record of %s", id)
		}
	})
}

func TestLoop_ReadsReturnOnlyDurableState(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, h *harness) {
		statuses, err := h.loop.Submit(ctx, []gang.Spec{simSpec(8, 8), simSpec(8, 8)})
		if err != nil {
			t.Fatal(err)
		}
		hold := make(chan struct{})
		h.withLock(func() { h.commitGate = hold })
		go h.loop.Cancel(ctx, statuses[1].ID)
		synctest.Wait()
		seen := make(chan ganginfo.Status, 1)
		go func() {
			s, _ := h.loop.Gang(ctx, statuses[1].ID)
			seen <- s
		}()
		synctest.Wait()
		select {
		case s := <-seen:
			t.Fatalf("the state %s was returned before it was durable", s.State)
		default:
		}
		h.withLock(func() { h.commitGate = nil })
		close(hold)
		if s := <-seen; s.State != gang.Cancelled {
			t.Errorf("the gang is %s, want cancelled", s.State)
		}
	})
}

func TestLoop_FailedCommitStartsNewTerm(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, h *harness) {
		first, err := h.loop.Submit(ctx, []gang.Spec{simSpec(8, 8)})
		if err != nil {
			t.Fatal(err)
		}
		h.withLock(func() { h.commitErr = errors.New("deposed") })
		if _, err := h.loop.Submit(ctx, []gang.Spec{simSpec(8, 8)}); !errors.Is(err, gang.ErrNotLeading) {
			t.Errorf("the submission that was not written returned %v, want ErrNotLeading", err)
		}
		h.waitForNextTerm(t, ctx)
		all, _, err := h.loop.Gangs(ctx, ganginfo.Selection{Limit: 10})
		if err != nil || len(all) != 1 || all[0].ID != first[0].ID || all[0].State != gang.Launching {
			t.Errorf("the next term lists %+v, %v; want only the first gang, launching", all, err)
		}
		if h.terms != 2 {
			t.Errorf("there were %d terms, want 2", h.terms)
		}
	})
}

// waitForNextTerm waits until a new term has listed the nodes.
func (h *harness) waitForNextTerm(t *testing.T, ctx context.Context) {
	t.Helper()
	for range 100 {
		if n, err := h.loop.Nodes(ctx); err == nil && len(n) == 1 {
			return
		}
		time.Sleep(100 * time.Millisecond) // virtual time
	}
	t.Fatal("the next term did not start")
}

func TestLoop_LostLockEndsTerm(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, h *harness) {
		h.withLock(func() { close(h.lost) })
		synctest.Wait()
		h.waitForNextTerm(t, ctx)
		if h.terms != 2 {
			t.Errorf("there were %d terms, want 2", h.terms)
		}
	})
}

func (h *harness) campaignCount() uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.terms
}

func TestLoop_CampaignsAgainAfterHandover(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, h *harness) {
		before := h.campaignCount()
		h.loop.HandOver("it is cut off")
		synctest.Wait()
		h.waitForNextTerm(t, ctx)
		if after := h.campaignCount(); after != before+1 {
			t.Errorf("term %d followed term %d, want exactly one new term", after, before)
		}
	})
}

// A failure that ends every term at once, such as a Nomad outage, must not make the agent spin.
func TestLoop_BacksOffAfterShortTerms(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, h *harness) {
		within := func(d time.Duration) uint64 { // counts the terms in d of virtual time
			before := h.campaignCount()
			time.Sleep(d)
			synctest.Wait()
			return h.campaignCount() - before
		}
		h.withLock(func() { h.watchErr = errors.New("no servers") })
		h.loseLock()
		if n := within(time.Minute); n < 10 || n > 20 {
			t.Errorf("%d terms in a minute, want 10 to 20: 6 during the backoff's growth, and then one every 5 s", n)
		}
		h.withLock(func() { h.watchErr = nil })
		within(2 * longTerm)
		for range 5 { // losing the lock repeatedly causes no backoff
			h.loseLock()
			if n := within(2 * minTermBackoff); n != 1 {
				t.Fatalf("%d terms soon after the lock was lost", n)
			}
		}
		h.withLock(func() { h.watchErr = errors.New("no servers") })
		h.loseLock()
		within(time.Minute)
	})
}

func TestLoop_ShutdownInterruptsBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		h := newHarness()
		h.watchErr = errors.New("no servers")
		done := make(chan error, 1)
		go func() { done <- h.loop.Run(ctx) }()
		time.Sleep(time.Minute) // virtual time; the backoff is now at its maximum
		synctest.Wait()
		at := time.Now()
		cancel()
		if err := <-done; err != nil || time.Since(at) > 0 {
			t.Errorf("Run ends after %s: %v", time.Since(at), err)
		}
	})
}

// A lane that is canceled while it is being opened is purged afterwards. In the reverse order, its jobs would remain.
func TestCalls_ForOneLaneKeepTheirOrder(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, h *harness) {
		opening := make(chan struct{})
		h.withLock(func() { h.openGate = opening })
		statuses, err := h.loop.Submit(ctx, []gang.Spec{simSpec(8, 8)})
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if _, err := h.loop.Cancel(ctx, statuses[0].ID); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		h.withLock(func() { h.openGate = nil })
		close(opening)
		synctest.Wait()
		job := gang.LaneJobID("ddim", "node-0", gang.SealKey("").Installation().LaneID(statuses[0].ID, gang.Fence{Epoch: 1, Index: 1}, 1, 0))
		if want := []string{"open " + job, "purge " + job}; !slices.Equal(h.calls, want) {
			t.Errorf("calls %v, want %v", h.calls, want)
		}
	})
}

// wantResigns lets virtual time pass, and then checks how often the lock was released.
func (h *harness) wantResigns(t *testing.T, after time.Duration, want int) {
	t.Helper()
	time.Sleep(after)
	synctest.Wait()
	h.withLock(func() {
		if h.resigns != want {
			t.Errorf("after another %s the lock was released %d times, want %d", after, h.resigns, want)
		}
	})
}

func TestLoop_StepsDownOnlyWhenStuck(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, h *harness) {
		h.wantResigns(t, 2*stuckAfter, 0)
		free := make(chan struct{})
		go readCore(ctx, h.loop, func(coordinator.View) int { <-free; return 0 })
		h.wantResigns(t, stuckAfter-time.Second, 0)
		h.wantResigns(t, 2*time.Second, 1)
		if h.loop.Leading() {
			t.Error("the stuck agent still claims to lead")
		}
		close(free)
		h.waitForNextTerm(t, ctx)
	})
}

// During a Consul election, commits block for seconds and effects pile up for the writer. The loop must keep the lock.
func TestLoop_KeepsTheLockWhileTheWriterWaits(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, h *harness) {
		hold := make(chan struct{})
		h.withLock(func() { h.commitGate = hold })
		submitted := h.startSubmit(ctx)
		for range maxEffects + 100 {
			h.loop.Observe(msg.CancelRequest{ID: "nobody-00000000"}) // each produces a response
		}
		synctest.Wait()
		h.wantResigns(t, 5*time.Second, 0)
		h.withLock(func() { h.commitGate = nil })
		close(hold)
		if a := mustRespond(t, submitted); a.err != nil {
			t.Errorf("the submission: %v", a.err)
		}
	})
}

func TestWatch_DeliversTerminalState(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, h *harness) {
		statuses, err := h.loop.Submit(ctx, []gang.Spec{simSpec(8, 8), simSpec(8, 8)})
		if err != nil {
			t.Fatal(err)
		}
		id := statuses[1].ID
		watch, err := h.loop.Watch(ctx, id)
		if err != nil {
			t.Fatal(err)
		}
		if s := <-watch; s.State != gang.Queued || s.Code == "" || s.Position != 1 {
			t.Errorf("the first status has state %s, code %q and position %d; want queued at position 1", s.State, s.Code, s.Position)
		}
		if _, err := h.loop.Cancel(ctx, id); err != nil {
			t.Fatal(err)
		}
		last := ganginfo.Status{}
		for s := range watch {
			last = s
		}
		if last.State != gang.Cancelled {
			t.Errorf("the last status is %s, want cancelled", last.State)
		}
		if _, err := h.loop.Watch(ctx, "nobody-1"); !errors.Is(err, gang.ErrNotFound) {
			t.Errorf("watching an unknown gang returned %v, want ErrNotFound", err)
		}
	})
}

func TestSubmit_RejectsInvalidSpecs(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, h *harness) {
		many := make([]gang.Spec, gangs.MaxSpecs+1)
		for i := range many {
			many[i] = simSpec(1, 1)
		}
		large := simSpec(1, 1)
		large.Params = fmt.Appendf(nil, `{"x":"%s"}`, bytes.Repeat([]byte("x"), 60<<10))
		template := simSpec(8, 8)
		template.Template = "nosuch"
		tier := simSpec(8, 8)
		tier.Tier = "gold"
		second := simSpec(16, 8)
		second.Name = "second"
		for name, c := range map[string]struct {
			specs       []gang.Spec
			gang, field string
		}{
			"none": {nil, "", ""}, "too many": {many, "", ""}, "too large": {[]gang.Spec{large, large, large, large}, "", ""},
			"unknown template": {[]gang.Spec{template}, "sim", "template"}, "unknown tier": {[]gang.Spec{tier}, "sim", "tier"},
			"too wide": {[]gang.Spec{simSpec(16, 8)}, "sim", "gpus"}, "one of two gangs is too wide": {[]gang.Spec{simSpec(8, 8), second}, "second", "gpus"},
		} {
			var refused *gang.RefusedError
			if _, err := h.loop.Submit(ctx, c.specs); !errors.As(err, &refused) || refused.Gang != c.gang || refused.Field != c.field {
				t.Errorf("%s: got %#v, want a refusal of field %q of gang %q", name, err, c.field, c.gang)
			}
		}
		if all, _, err := h.loop.Gangs(ctx, ganginfo.Selection{Limit: 10}); err != nil || len(all) != 0 {
			t.Errorf("%d gangs were accepted (error %v), want none", len(all), err)
		}
	})
}

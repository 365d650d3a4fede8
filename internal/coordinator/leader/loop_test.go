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

	mu           sync.Mutex
	kv           map[string][]byte
	terms        uint64
	commitGate   chan struct{} // if set, commits block until it is closed
	ignoreCancel bool          // blocked commits ignore the end of their term
	commitErr    error         // the next commit's error, after it has written `durable` batches
	durable      int
	lost         chan struct{} // closing it ends the current term
	calls        []string      // Nomad and blob store calls, in order of completion
	openGate     chan struct{} // if set, OpenLane blocks until it is closed
	purgeGate    chan struct{} // the same for PurgeLane
	inFlight     int           // Nomad calls in flight
	opened       []msg.OpenLane
	openErr      error // returned by OpenLane if the order names a template version
	templateErr  error // returned by CheckTemplate
	orders       []msg.Action
	resigns      int
	watchErr     error        // if set, Watch returns it at once
	log          bytes.Buffer // error-level log output
}

func newHarness() *harness {
	b := &harness{kv: make(map[string][]byte)}
	b.loop = NewLoop(LoopConfig{
		Core: coordinator.Config{
			Rules:        scheduler.Config{Levels: []string{"leaf"}, Tiers: []scheduler.Tier{{Name: "production", Priority: 200}}},
			ReadyTimeout: time.Minute, Lease: 15 * time.Second, MaxQueue: 100, MaxFinished: 100,
		},
		Store: b, Nomad: b, Nodes: b, Blobs: b, Log: hclog.New(&hclog.LoggerOptions{Level: hclog.Error, Output: &b.log}),
	})
	return b
}

func (b *harness) Campaign(ctx context.Context) (Term, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.terms++
	b.lost = make(chan struct{})
	return &fakeTerm{b, gang.Fence{Epoch: 1, Index: b.terms}, b.lost}, ctx.Err()
}

func (b *harness) Load(_ context.Context, prefix string) ([]recovery.KV, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	var out []recovery.KV
	for key, value := range b.kv {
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
	durable := t.durable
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

func (b *harness) CheckTemplate(_ context.Context, name string) (msg.Template, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.templateErr != nil {
		return msg.Template{}, b.templateErr
	}
	if name != "ddim" {
		return msg.Template{}, fmt.Errorf("no job %q: %w", name, msg.ErrTemplate)
	}
	return msg.Template{Version: 7, Estimate: 90 * time.Second, ReadyTimeout: 10 * time.Minute}, nil
}

func (b *harness) OpenLane(_ context.Context, o msg.OpenLane) (uint64, error) {
	b.recordCall("open "+o.Job, &b.openGate)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.opened = append(b.opened, o)
	if o.TemplateVersion != 0 {
		return o.TemplateVersion, b.openErr
	}
	return 1, nil
}

func (b *harness) HoldNode(context.Context, string) error { return nil }

func (b *harness) PurgeLane(_ context.Context, job string) error {
	b.recordCall("purge "+job, &b.purgeGate)
	return nil
}

func (b *harness) recordCall(what string, gate *chan struct{}) {
	b.mu.Lock()
	b.inFlight++
	wait := *gate
	b.mu.Unlock()
	if wait != nil {
		<-wait
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.inFlight--
	b.calls = append(b.calls, what)
}

// Watch reports one node with 8 GPUs.
func (b *harness) Watch(ctx context.Context, observe func(msg.Input)) error {
	b.mu.Lock()
	watchErr := b.watchErr
	b.mu.Unlock()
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

func (b *harness) Order(a msg.Action) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.orders = append(b.orders, a)
	return true
}

func (b *harness) Lead(bool, gang.Sealed)             {}
func (b *harness) Heard(string) (time.Duration, bool) { return time.Second, true }

func (b *harness) Publish(_ context.Context, key string, m msg.Manifest) (msg.Manifest, error) {
	b.set(func() { b.calls = append(b.calls, "publish "+key) })
	return m, nil
}

func (b *harness) set(f func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f()
}

// withLoop runs a loop in virtual time until f returns.
func withLoop(t *testing.T, f func(t *testing.T, ctx context.Context, b *harness), options ...func(*LoopConfig)) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		b := newHarness()
		for _, set := range options {
			set(&b.loop.cfg)
		}
		done := make(chan error, 1)
		go func() { done <- b.loop.Run(ctx) }()
		b.waitUntilReady(t, ctx)
		synctest.Wait() // the term's goroutines have read their configuration
		f(t, ctx, b)
		cancel()
		if err := <-done; err != nil && !errors.Is(err, context.Canceled) {
			t.Errorf("Run: %v", err)
		}
	})
}

// waitUntilReady waits until the loop is the leader and accepts submissions.
func (b *harness) waitUntilReady(t *testing.T, ctx context.Context) {
	t.Helper()
	for range 100 {
		if n, err := b.loop.Nodes(ctx); err == nil && len(n) == 1 && n[0].Free == 8 {
			return
		}
		time.Sleep(100 * time.Millisecond) // virtual time
	}
	t.Fatal("the loop does not begin to decide")
}

func TestSubmit_RespondsOnlyOnceDurable(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, b *harness) {
		hold := make(chan struct{})
		b.set(func() { b.commitGate = hold })
		answered := make(chan []ganginfo.Status, 1)
		go func() {
			statuses, err := b.loop.Submit(ctx, []gang.Spec{simSpec(8, 8)})
			if err != nil {
				t.Error(err)
			}
			answered <- statuses
		}()
		synctest.Wait()
		select {
		case <-answered:
			t.Fatal("it is answered while the commit waits")
		default:
		}
		if len(b.calls) > 0 {
			t.Fatalf("Nomad is called before the intent is written: %v", b.calls)
		}
		b.set(func() { b.commitGate = nil })
		close(hold)
		id := (<-answered)[0].ID
		if b.kv[gang.RecordKey(id)] == nil || b.kv[gang.SpecKey(id)] == nil {
			t.Errorf("the store has no record of %s", id)
		}
	})
}

func TestLoop_ReadsReturnOnlyDurableState(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, b *harness) {
		statuses, err := b.loop.Submit(ctx, []gang.Spec{simSpec(8, 8), simSpec(8, 8)})
		if err != nil {
			t.Fatal(err)
		}
		hold := make(chan struct{})
		b.set(func() { b.commitGate = hold })
		go b.loop.Cancel(ctx, statuses[1].ID)
		synctest.Wait()
		seen := make(chan ganginfo.Status, 1)
		go func() {
			s, _ := b.loop.Gang(ctx, statuses[1].ID)
			seen <- s
		}()
		synctest.Wait()
		select {
		case s := <-seen:
			t.Fatalf("%s is shown before that is durable", s.State)
		default:
		}
		b.set(func() { b.commitGate = nil })
		close(hold)
		if s := <-seen; s.State != gang.Cancelled {
			t.Errorf("it is %s", s.State)
		}
	})
}

func TestLoop_FailedCommitStartsNewTerm(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, b *harness) {
		first, err := b.loop.Submit(ctx, []gang.Spec{simSpec(8, 8)})
		if err != nil {
			t.Fatal(err)
		}
		b.set(func() { b.commitErr = errors.New("deposed") })
		if _, err := b.loop.Submit(ctx, []gang.Spec{simSpec(8, 8)}); !errors.Is(err, gang.ErrNotLeading) {
			t.Errorf("the submission that was not written is answered with %v", err)
		}
		b.waitForNextTerm(t, ctx)
		all, _, err := b.loop.Gangs(ctx, ganginfo.Selection{Limit: 10})
		if err != nil || len(all) != 1 || all[0].ID != first[0].ID || all[0].State != gang.Launching {
			t.Errorf("the next term knows %+v, %v", all, err)
		}
		if b.terms != 2 {
			t.Errorf("%d terms", b.terms)
		}
	})
}

// waitForNextTerm waits until a new term has listed the nodes.
func (b *harness) waitForNextTerm(t *testing.T, ctx context.Context) {
	t.Helper()
	for range 100 {
		if n, err := b.loop.Nodes(ctx); err == nil && len(n) == 1 {
			return
		}
		time.Sleep(100 * time.Millisecond) // virtual time
	}
	t.Fatal("no next term")
}

func TestLoop_LostLockEndsTerm(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, b *harness) {
		b.set(func() { close(b.lost) })
		synctest.Wait()
		b.waitForNextTerm(t, ctx)
		if b.terms != 2 {
			t.Errorf("%d terms", b.terms)
		}
	})
}

func (b *harness) campaigns() uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.terms
}

func TestLoop_CampaignsAgainAfterHandover(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, b *harness) {
		before := b.campaigns()
		b.loop.HandOver("it is cut off")
		synctest.Wait()
		b.waitForNextTerm(t, ctx)
		if after := b.campaigns(); after != before+1 {
			t.Errorf("term %d followed on term %d", after, before)
		}
	})
}

// A failure that ends every term at once, such as a Nomad outage, must not make the agent spin.
func TestLoop_BacksOffAfterShortTerms(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, b *harness) {
		within := func(d time.Duration) uint64 { // counts the terms in d of virtual time
			before := b.campaigns()
			time.Sleep(d)
			synctest.Wait()
			return b.campaigns() - before
		}
		b.set(func() { b.watchErr = errors.New("no servers") })
		b.loseLock()
		if n := within(time.Minute); n < 10 || n > 20 {
			t.Errorf("%d terms in a minute, want 6, and then one in 5 s", n)
		}
		b.set(func() { b.watchErr = nil })
		within(2 * longTerm)
		for range 5 { // losing the lock repeatedly causes no backoff
			b.loseLock()
			if n := within(2 * minTermBackoff); n != 1 {
				t.Fatalf("%d terms soon after the lock was lost", n)
			}
		}
		b.set(func() { b.watchErr = errors.New("no servers") })
		b.loseLock()
		within(time.Minute)
	})
}

func TestLoop_ShutdownInterruptsBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		b := newHarness()
		b.watchErr = errors.New("no servers")
		done := make(chan error, 1)
		go func() { done <- b.loop.Run(ctx) }()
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
func TestCallsForOneLaneKeepTheirOrder(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, b *harness) {
		opening := make(chan struct{})
		b.set(func() { b.openGate = opening })
		statuses, err := b.loop.Submit(ctx, []gang.Spec{simSpec(8, 8)})
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if _, err := b.loop.Cancel(ctx, statuses[0].ID); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		b.set(func() { b.openGate = nil })
		close(opening)
		synctest.Wait()
		job := gang.LaneJobID("ddim", "node-0", gang.SealKey("").Installation().LaneID(statuses[0].ID, gang.Fence{Epoch: 1, Index: 1}, 1, 0))
		if want := []string{"open " + job, "purge " + job}; !slices.Equal(b.calls, want) {
			t.Errorf("calls %v, want %v", b.calls, want)
		}
	})
}

// wantResigns lets virtual time pass, and then checks how often the lock was released.
func (b *harness) wantResigns(t *testing.T, after time.Duration, want int) {
	t.Helper()
	time.Sleep(after)
	synctest.Wait()
	b.set(func() {
		if b.resigns != want {
			t.Errorf("after another %s the lock was released %d times, want %d", after, b.resigns, want)
		}
	})
}

func TestLoop_StepsDownOnlyWhenStuck(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, b *harness) {
		b.wantResigns(t, 2*stuckAfter, 0)
		free := make(chan struct{})
		go readCore(ctx, b.loop, func(coordinator.View) int { <-free; return 0 })
		b.wantResigns(t, stuckAfter-time.Second, 0)
		b.wantResigns(t, 2*time.Second, 1)
		if b.loop.Leading() {
			t.Error("the stuck agent still claims to lead")
		}
		close(free)
		b.waitForNextTerm(t, ctx)
	})
}

// During a Consul election, commits block for seconds and effects pile up for the writer. The loop must keep the lock.
func TestLoop_KeepsTheLockWhileTheWriterWaits(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, b *harness) {
		hold := make(chan struct{})
		b.set(func() { b.commitGate = hold })
		submitted := b.startSubmit(ctx)
		for range maxEffects + 100 {
			b.loop.Observe(msg.CancelRequest{ID: "nobody-00000000"}) // each produces a response
		}
		synctest.Wait()
		b.wantResigns(t, 5*time.Second, 0)
		b.set(func() { b.commitGate = nil })
		close(hold)
		if a := mustRespond(t, submitted); a.err != nil {
			t.Errorf("the submission: %v", a.err)
		}
	})
}

func TestWatch_DeliversTerminalState(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, b *harness) {
		statuses, err := b.loop.Submit(ctx, []gang.Spec{simSpec(8, 8), simSpec(8, 8)})
		if err != nil {
			t.Fatal(err)
		}
		id := statuses[1].ID
		watch, err := b.loop.Watch(ctx, id)
		if err != nil {
			t.Fatal(err)
		}
		if s := <-watch; s.State != gang.Queued || s.Code == "" || s.Position != 1 {
			t.Errorf("first it is %s, %q, %d", s.State, s.Code, s.Position)
		}
		if _, err := b.loop.Cancel(ctx, id); err != nil {
			t.Fatal(err)
		}
		last := ganginfo.Status{}
		for s := range watch {
			last = s
		}
		if last.State != gang.Cancelled {
			t.Errorf("last it is %s", last.State)
		}
		if _, err := b.loop.Watch(ctx, "nobody-1"); !errors.Is(err, gang.ErrNotFound) {
			t.Errorf("a gang that is not there is watched: %v", err)
		}
	})
}

func TestSubmit_RejectsInvalidSpecs(t *testing.T) {
	withLoop(t, func(t *testing.T, ctx context.Context, b *harness) {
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
			"a template": {[]gang.Spec{template}, "sim", "template"}, "a tier": {[]gang.Spec{tier}, "sim", "tier"},
			"too wide": {[]gang.Spec{simSpec(16, 8)}, "sim", "gpus"}, "one of two": {[]gang.Spec{simSpec(8, 8), second}, "second", "gpus"},
		} {
			var refused *gang.RefusedError
			if _, err := b.loop.Submit(ctx, c.specs); !errors.As(err, &refused) || refused.Gang != c.gang || refused.Field != c.field {
				t.Errorf("%s: %#v, want %q of %q", name, err, c.field, c.gang)
			}
		}
		if all, _, err := b.loop.Gangs(ctx, ganginfo.Selection{Limit: 10}); err != nil || len(all) != 0 {
			t.Errorf("%d gangs are there, %v", len(all), err)
		}
	})
}

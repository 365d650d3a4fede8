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
	"github.com/gangd/gangd/internal/scheduler"
)

// bench is a loop with stand-ins around it: they fail when they are told to,
// which the real parts cannot be made to do.
type bench struct {
	loop *Loop

	mu      sync.Mutex
	kv      map[string][]byte
	terms   uint64
	hold    chan struct{} // commits wait while it is set
	deaf    bool          // and do not notice that their term ends
	fail    error         // the next commit's answer, after so many batches
	durable int
	lost    chan struct{} // of the present term
	calls   []string      // to Nomad, as they end
	opening chan struct{} // OpenLane waits while it is set
	purging chan struct{} // PurgeLane, too
	inNomad int           // calls under way
	opened  []msg.OpenLane
	refuse  error // OpenLane's answer where a version is ordered
	check   error // CheckTemplate's answer
	orders  []msg.Action
	resigns int
	away    error        // Watch's answer, at once
	log     bytes.Buffer // what is logged as an error
}

func newBench() *bench {
	b := &bench{kv: make(map[string][]byte)}
	b.loop = NewLoop(LoopConfig{
		Core: coordinator.Config{
			Rules:        scheduler.Config{Levels: []string{"leaf"}, Tiers: []scheduler.Tier{{Name: "production", Priority: 200}}},
			ReadyTimeout: time.Minute, Lease: 15 * time.Second, MaxQueue: 100, MaxFinished: 100,
		},
		Store: b, Nomad: b, Nodes: b, Blobs: b, Log: hclog.New(&hclog.LoggerOptions{Level: hclog.Error, Output: &b.log}),
	})
	return b
}

func (b *bench) Campaign(ctx context.Context) (Term, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.terms++
	b.lost = make(chan struct{})
	return &benchTerm{b, gang.Fence{Epoch: 1, Index: b.terms}, b.lost}, ctx.Err()
}

func (b *bench) Load(_ context.Context, prefix string) ([]recovery.KV, error) {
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

type benchTerm struct {
	*bench
	fence gang.Fence
	lost  chan struct{}
}

func (t *benchTerm) Fence() gang.Fence     { return t.fence }
func (t *benchTerm) SealKey() gang.SealKey { return "" }
func (t *benchTerm) Lost() <-chan struct{} { return t.lost }

func (t *benchTerm) Resign(context.Context) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.resigns++
	return nil
}

func (t *benchTerm) Commit(ctx context.Context, batches []gang.Batch) (int, error) {
	t.mu.Lock()
	hold := t.hold
	fail := t.fail
	durable := t.durable
	if t.deaf {
		ctx = context.WithoutCancel(ctx)
	}
	t.fail = nil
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
			if _, there := t.kv[c.Key]; there && c.Create {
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

func (b *bench) CheckTemplate(_ context.Context, name string) (msg.Template, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.check != nil {
		return msg.Template{}, b.check
	}
	if name != "ddim" {
		return msg.Template{}, fmt.Errorf("no job %q: %w", name, msg.ErrTemplate)
	}
	return msg.Template{Version: 7, Estimate: 90 * time.Second, ReadyTimeout: 10 * time.Minute}, nil
}

func (b *bench) OpenLane(_ context.Context, o msg.OpenLane) (uint64, error) {
	b.called("open "+o.Job, &b.opening)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.opened = append(b.opened, o)
	if o.TemplateVersion != 0 {
		return o.TemplateVersion, b.refuse
	}
	return 1, nil
}

func (b *bench) HoldNode(context.Context, string) error { return nil }

func (b *bench) PurgeLane(_ context.Context, job string) error {
	b.called("purge "+job, &b.purging)
	return nil
}

func (b *bench) called(what string, gate *chan struct{}) {
	b.mu.Lock()
	b.inNomad++
	wait := *gate
	b.mu.Unlock()
	if wait != nil {
		<-wait
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.inNomad--
	b.calls = append(b.calls, what)
}

// Watch shows one node with 8 GPUs.
func (b *bench) Watch(ctx context.Context, observe func(msg.Input)) error {
	b.mu.Lock()
	away := b.away
	b.mu.Unlock()
	if away != nil {
		return away
	}
	showNode(observe)
	<-ctx.Done()
	return ctx.Err()
}

func showNode(observe func(msg.Input)) {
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

func (b *bench) Order(a msg.Action) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.orders = append(b.orders, a)
	return true
}

func (b *bench) Lead(bool, gang.Sealed)             {}
func (b *bench) Heard(string) (time.Duration, bool) { return time.Second, true }

func (b *bench) Publish(_ context.Context, key string, m msg.Manifest) (msg.Manifest, error) {
	b.set(func() { b.calls = append(b.calls, "publish "+key) })
	return m, nil
}

func (b *bench) set(f func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f()
}

// inBubble runs a loop in virtual time until f returns.
func inBubble(t *testing.T, f func(t *testing.T, ctx context.Context, b *bench), options ...func(*LoopConfig)) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		b := newBench()
		for _, set := range options {
			set(&b.loop.cfg)
		}
		done := make(chan error, 1)
		go func() { done <- b.loop.Run(ctx) }()
		b.decides(t, ctx)
		synctest.Wait() // the term's goroutines have read their configuration
		f(t, ctx, b)
		cancel()
		if err := <-done; err != nil && !errors.Is(err, context.Canceled) {
			t.Errorf("Run: %v", err)
		}
	})
}

// decides waits until the loop leads and takes submissions.
func (b *bench) decides(t *testing.T, ctx context.Context) {
	t.Helper()
	for range 100 {
		if n, err := b.loop.Nodes(ctx); err == nil && len(n) == 1 && n[0].Free == 8 {
			return
		}
		time.Sleep(100 * time.Millisecond) // virtual
	}
	t.Fatal("the loop does not begin to decide")
}

func TestASubmissionIsAnsweredOnceItIsDurable(t *testing.T) {
	inBubble(t, func(t *testing.T, ctx context.Context, b *bench) {
		hold := make(chan struct{})
		b.set(func() { b.hold = hold })
		answered := make(chan []gang.Status, 1)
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
		b.set(func() { b.hold = nil })
		close(hold)
		id := (<-answered)[0].ID
		if b.kv[gang.RecordKey(id)] == nil || b.kv[gang.SpecKey(id)] == nil {
			t.Errorf("the store has no record of %s", id)
		}
	})
}

func TestWhatIsReadIsDurable(t *testing.T) {
	inBubble(t, func(t *testing.T, ctx context.Context, b *bench) {
		statuses, err := b.loop.Submit(ctx, []gang.Spec{simSpec(8, 8), simSpec(8, 8)})
		if err != nil {
			t.Fatal(err)
		}
		hold := make(chan struct{})
		b.set(func() { b.hold = hold })
		go b.loop.Cancel(ctx, statuses[1].ID)
		synctest.Wait()
		seen := make(chan gang.Status, 1)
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
		b.set(func() { b.hold = nil })
		close(hold)
		if s := <-seen; s.State != gang.Cancelled {
			t.Errorf("it is %s", s.State)
		}
	})
}

func TestAFailedCommitEndsTheTermAndTheNextOneGoesOn(t *testing.T) {
	inBubble(t, func(t *testing.T, ctx context.Context, b *bench) {
		first, err := b.loop.Submit(ctx, []gang.Spec{simSpec(8, 8)})
		if err != nil {
			t.Fatal(err)
		}
		b.set(func() { b.fail = errors.New("deposed") })
		if _, err := b.loop.Submit(ctx, []gang.Spec{simSpec(8, 8)}); !errors.Is(err, gang.ErrNotLeading) {
			t.Errorf("the submission that was not written is answered with %v", err)
		}
		b.decidesAgain(t, ctx)
		all, _, err := b.loop.Gangs(ctx, gang.Selection{Limit: 10})
		if err != nil || len(all) != 1 || all[0].ID != first[0].ID || all[0].State != gang.Launching {
			t.Errorf("the next term knows %+v, %v", all, err)
		}
		if b.terms != 2 {
			t.Errorf("%d terms", b.terms)
		}
	})
}

// decidesAgain waits for the next term.
func (b *bench) decidesAgain(t *testing.T, ctx context.Context) {
	t.Helper()
	for range 100 {
		if n, err := b.loop.Nodes(ctx); err == nil && len(n) == 1 {
			return
		}
		time.Sleep(100 * time.Millisecond) // virtual
	}
	t.Fatal("no next term")
}

func TestALostLockEndsTheTerm(t *testing.T) {
	inBubble(t, func(t *testing.T, ctx context.Context, b *bench) {
		b.set(func() { close(b.lost) })
		synctest.Wait()
		b.decidesAgain(t, ctx)
		if b.terms != 2 {
			t.Errorf("%d terms", b.terms)
		}
	})
}

func (b *bench) campaigns() uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.terms
}

func TestALeaderThatHandsOverStandsForTheLockAgain(t *testing.T) {
	inBubble(t, func(t *testing.T, ctx context.Context, b *bench) {
		before := b.campaigns()
		b.loop.HandOver("it is cut off")
		synctest.Wait()
		b.decidesAgain(t, ctx)
		if after := b.campaigns(); after != before+1 {
			t.Errorf("term %d followed on term %d", after, before)
		}
	})
}

// What ends every term at once, as Nomad's absence, must not make the agent
// spin.
func TestTermsThatEndAtOnceAreFollowedByARest(t *testing.T) {
	inBubble(t, func(t *testing.T, ctx context.Context, b *bench) {
		within := func(d time.Duration) uint64 { // virtual
			before := b.campaigns()
			time.Sleep(d)
			synctest.Wait()
			return b.campaigns() - before
		}
		b.set(func() { b.away = errors.New("no servers") })
		b.loses()
		if n := within(time.Minute); n < 10 || n > 20 {
			t.Errorf("%d terms in a minute, want 6, and then one in 5 s", n)
		}
		b.set(func() { b.away = nil })
		within(2 * longTerm)
		for range 5 { // the lock may go to and fro
			b.loses()
			if n := within(2 * minTermBackoff); n != 1 {
				t.Fatalf("%d terms soon after the lock was lost", n)
			}
		}
		b.set(func() { b.away = errors.New("no servers") })
		b.loses()
		within(time.Minute)
	})
}

func TestTheRestBetweenTermsEndsWithTheAgent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		b := newBench()
		b.away = errors.New("no servers")
		done := make(chan error, 1)
		go func() { done <- b.loop.Run(ctx) }()
		time.Sleep(time.Minute) // virtual: the rests are long by now
		synctest.Wait()
		at := time.Now()
		cancel()
		if err := <-done; err != nil || time.Since(at) > 0 {
			t.Errorf("Run ends after %s: %v", time.Since(at), err)
		}
	})
}

// A lane that is cancelled while its opening is under way is purged after it:
// the other way round its jobs would stay.
func TestCallsForOneLaneKeepTheirOrder(t *testing.T) {
	inBubble(t, func(t *testing.T, ctx context.Context, b *bench) {
		opening := make(chan struct{})
		b.set(func() { b.opening = opening })
		statuses, err := b.loop.Submit(ctx, []gang.Spec{simSpec(8, 8)})
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if _, err := b.loop.Cancel(ctx, statuses[0].ID); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		b.set(func() { b.opening = nil })
		close(opening)
		synctest.Wait()
		job := gang.LaneJobID("ddim", "node-0", gang.SealKey("").Installation().LaneID(statuses[0].ID, gang.Fence{Epoch: 1, Index: 1}, 1, 0))
		if want := []string{"open " + job, "purge " + job}; !slices.Equal(b.calls, want) {
			t.Errorf("calls %v, want %v", b.calls, want)
		}
	})
}

// wantResigns checks how often the lock was given up, after some virtual time.
func (b *bench) wantResigns(t *testing.T, after time.Duration, want int) {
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
	inBubble(t, func(t *testing.T, ctx context.Context, b *bench) {
		b.wantResigns(t, 2*stuckAfter, 0)
		free := make(chan struct{})
		go readCore(ctx, b.loop, func(coordinator.View) int { <-free; return 0 })
		b.wantResigns(t, stuckAfter-time.Second, 0)
		b.wantResigns(t, 2*time.Second, 1)
		if b.loop.Leading() {
			t.Error("the stuck agent still claims to lead")
		}
		close(free)
		b.decidesAgain(t, ctx)
	})
}

// While Consul elects a leader of its own, commits wait for seconds, and more and
// more waits for the writer: the lock is kept.
func TestLoop_KeepsTheLockWhileTheWriterWaits(t *testing.T) {
	inBubble(t, func(t *testing.T, ctx context.Context, b *bench) {
		hold := make(chan struct{})
		b.set(func() { b.hold = hold })
		submitted := b.submits(ctx)
		for range maxEffects + 100 {
			b.loop.Observe(msg.CancelRequest{ID: "nobody-00000000"}) // which is answered
		}
		synctest.Wait()
		b.wantResigns(t, 5*time.Second, 0)
		b.set(func() { b.hold = nil })
		close(hold)
		if a := answered(t, submitted); a.err != nil {
			t.Errorf("the submission: %v", a.err)
		}
	})
}

func TestAWatcherSeesTheEnd(t *testing.T) {
	inBubble(t, func(t *testing.T, ctx context.Context, b *bench) {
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
		last := gang.Status{}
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

func TestWhatIsRefused(t *testing.T) {
	inBubble(t, func(t *testing.T, ctx context.Context, b *bench) {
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
		if all, _, err := b.loop.Gangs(ctx, gang.Selection{Limit: 10}); err != nil || len(all) != 0 {
			t.Errorf("%d gangs are there, %v", len(all), err)
		}
	})
}

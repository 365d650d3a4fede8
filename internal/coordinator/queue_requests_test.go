package coordinator

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// requestAnswer sends a request whose Reply is 900, and returns the core's reply.
func (w *world) requestAnswer(in msg.Input) msg.Answer {
	w.t.Helper()
	delete(w.answers, 900)
	w.send(in)
	a, answered := w.answers[900]
	if !answered {
		w.t.Fatalf("the request %+v got no reply\n%s", in, w.traceTail())
	}
	return a
}

// A held gang does not start until it is released, even after a failover.
func TestHold_KeepsGangQueuedUntilReleased(t *testing.T) {
	w := readyWorld(t, 40, 2, 2)
	busy := w.submit(simSpec(16, 8))
	held, next := w.submit(simSpec(16, 8)), w.submit(simSpec(16, 8))
	for range 2 { // holding is idempotent
		if a := w.requestAnswer(msg.HoldRequest{ID: held, Held: true, Reply: 900}); a.Err != nil || !a.Statuses[0].Held || a.Statuses[0].Code != client.WaitHeld {
			t.Fatalf("%+v", a)
		}
	}
	w.restart(2)
	w.until(2, "the other gangs' success", func() bool { return w.state(busy) == gang.Succeeded && w.state(next) == gang.Succeeded })
	if w.state(held) != gang.Queued {
		t.Fatalf("the held gang is %s, want queued", w.state(held))
	}
	if a := w.requestAnswer(msg.HoldRequest{ID: busy, Held: true, Reply: 900}); !errors.Is(a.Err, gang.ErrNotWaiting) || !mentions(a.Err.Error(), string(gang.Succeeded)) {
		t.Errorf("holding an ended gang returned %v, want ErrNotWaiting", a.Err)
	}
	if a := w.requestAnswer(msg.HoldRequest{ID: "none-00000000", Reply: 900}); !errors.Is(a.Err, gang.ErrNotFound) {
		t.Errorf("releasing an unknown gang returned %v, want ErrNotFound", a.Err)
	}
	if a := w.requestAnswer(msg.HoldRequest{ID: held, Reply: 900}); a.Err != nil || a.Statuses[0].State != gang.Launching {
		t.Errorf("the release returned %+v, %v; want a launching gang", a.Statuses, a.Err)
	}
	w.until(2, "success", func() bool { return w.state(held) == gang.Succeeded })
}

// Reordering swaps queue positions among one tenant's gangs and moves no others. It survives a failover.
func TestReorder_MovesOnlyTheTenantsGangs(t *testing.T) {
	w := readyWorld(t, 41, 2, 2)
	submitAs := func(tenant string) gang.ID {
		s := simSpec(16, 8)
		s.Tenant = tenant
		return w.submit(s)
	}
	submitAs("default")
	one := submitAs("default")
	other := submitAs("a")
	two := submitAs("default")
	three := submitAs("default")
	queueOrder := func() string {
		names := map[gang.ID]string{one: "1", two: "2", three: "3"}
		out := ""
		line := w.core.View().Statuses([]gang.ID{one, two, three})
		slices.SortFunc(line, func(a, b ganginfo.Status) int { return a.Position - b.Position })
		for _, s := range line {
			out += names[s.ID]
		}
		return out
	}
	seqs := map[uint64]bool{}
	for _, id := range []gang.ID{one, two, three} {
		seqs[w.core.gangs.Get(id).ForEngine().Seq] = true
	}
	otherSeq := w.core.gangs.Get(other).ForEngine().Seq
	for _, c := range []struct {
		in   msg.ReorderRequest
		want string
	}{
		{msg.ReorderRequest{ID: three, Before: one}, "312"},
		{msg.ReorderRequest{ID: three, Last: true}, "123"},
		{msg.ReorderRequest{ID: one, Before: three}, "213"},
		{msg.ReorderRequest{ID: one, Before: one}, "213"},
		{msg.ReorderRequest{ID: three}, "321"},
	} {
		c.in.Reply = 900
		if a := w.requestAnswer(c.in); a.Err != nil || queueOrder() != c.want {
			t.Fatalf("%+v: the queue order is %s, want %s; error: %v", c.in, queueOrder(), c.want, a.Err)
		}
	}
	for _, id := range []gang.ID{one, two, three} {
		if !seqs[w.core.gangs.Get(id).ForEngine().Seq] {
			t.Errorf("gang %s has sequence number %d, which none of the reordered gangs had", id, w.core.gangs.Get(id).ForEngine().Seq)
		}
	}
	if w.core.gangs.Get(other).ForEngine().Seq != otherSeq {
		t.Error("another tenant's gang was moved")
	}
	if a := w.requestAnswer(msg.ReorderRequest{ID: one, Before: other, Reply: 900}); !isRefusal(a.Err, "") {
		t.Errorf("moving a gang before another tenant's returned %v, want a refusal", a.Err)
	}
	w.restart(2)
	w.until(2, "the leader schedules", func() bool { return w.core.step.Deciding() })
	if got := queueOrder(); got != "321" {
		t.Errorf("after a failover the queue order is %s, want 321", got)
	}
	w.until(2, "all ended", func() bool { return len(w.ended) == 5 })
	if a, b := w.core.gangs.Get(three).Times().Decided, w.core.gangs.Get(one).Times().Decided; a >= b {
		t.Errorf("the gang that was moved to the front started at %d, want before the first submitted gang at %d", a, b)
	}
}

func TestReorder_RefusesLongMoves(t *testing.T) {
	w := readyWorld(t, 42, 1, 1)
	var last gang.ID
	for range maxReordered + 2 {
		last = w.submit(simSpec(8, 8))
	}
	if a := w.requestAnswer(msg.ReorderRequest{ID: last, Reply: 900}); !isRefusal(a.Err, "") {
		t.Errorf("got %v", a.Err)
	}
}

// Gangs that were preempted often have long records, so fewer fit in one transaction. A reorder must not be split,
// because a crash between its transactions would give two gangs the same position.
func TestReorder_NeverSpansTransactions(t *testing.T) {
	w := readyWorld(t, 44, 1, 1)
	busy := w.submit(simSpec(8, 8))
	var ids []gang.ID
	for range maxReordered {
		id := w.submit(simSpec(8, 8))
		ids = append(ids, id)
		g := w.core.gangs.Get(id).Record()
		for n := range gang.MaxAttempts {
			g.AddAttempt(gang.Attempt{N: n, Cause: "preempted", For: busy, Why: strings.Repeat("to make room ", 10), Members: make([]gang.AttemptMember, gang.MaxAttemptMembers)})
		}
		w.kv[gang.RecordKey(id)] = gang.Encode(&g)
	}
	w.failOver()
	moved := 0
	refused := 0
	for i := len(ids) - 1; i > 0; i-- {
		out := w.core.Step(w.now, msg.ReorderRequest{ID: ids[i], Before: ids[0], Reply: 900})
		if len(out.Batches) > 1 {
			t.Fatalf("a reorder of %d gangs takes %d transactions, want 1", i+1, len(out.Batches))
		}
		moved += len(out.Batches)
		refused = refused + 1 - len(out.Batches)
	}
	if moved == 0 || refused == 0 {
		t.Errorf("%d moves were made and %d refused, want some of each", moved, refused)
	}
}

// The shares count the running and queued GPUs of each tenant, and the waits of each tier.
func TestShares_CountRunningAndQueuedGangs(t *testing.T) {
	w := readyWorld(t, 43, 2, 2)
	first := w.submit(simSpec(8, 8))
	w.until(2, "success", func() bool { return w.state(first) == gang.Succeeded && w.core.lanes.Count() == 0 })
	w.submit(simSpec(8, 8))
	w.submit(simSpec(16, 8))
	w.now = w.now.Add(time.Second)
	w.send(msg.Tick{})
	s := w.core.View().Shares()
	if s.Capacity != 16 || s.Running != 8 || s.Free != 8 {
		t.Errorf("%+v", s)
	}
	for _, r := range s.Tenants {
		if want := w.core.gangs.Get(first).Record().GPUMillis; r.Name == "default" && (r.GPUMillis != want || r.Running != 8 || r.Wanted != 16) {
			t.Errorf("the tenant's share is %+v, want %d GPU-ms charged, 8 GPUs running and 16 wanted", r, want)
		}
	}
	for _, r := range s.Tiers {
		if r.Name == "production" && (r.Starts != 2 || r.OldestMillis != 1000 || r.Waiting != 1) {
			t.Errorf("%+v", r)
		}
	}
}

// A tenant's charges are still reported after the engine has dropped the tenant.
func TestCharges_OutliveTheirTenant(t *testing.T) {
	w := readyWorld(t, 44, 2, 2)
	spec := simSpec(8, 8)
	spec.Tenant = "once"
	id := w.submit(spec)
	w.until(2, "success", func() bool { return w.state(id) == gang.Succeeded && w.core.lanes.Count() == 0 })
	want := w.core.gangs.Get(id).Record().GPUMillis
	w.now = w.now.Add(30 * 24 * time.Hour)
	w.send(msg.Tick{})
	w.submit(simSpec(8, 8)) // makes the engine account for the elapsed time
	for _, r := range w.core.engine.Shares(w.now).Tenants {
		if r.Name == "once" {
			t.Errorf("the engine still has the tenant: %+v", r)
		}
	}
	names := ""
	for _, r := range w.core.View().Shares().Tenants {
		names += r.Name + " "
		if r.Name == "once" && (r.GPUMillis != want || r.Weight != 1) {
			t.Errorf("%+v, want %d GPU-ms", r, want)
		}
	}
	if names != "a b default once " {
		t.Errorf("the shares list the tenants %s", names)
	}
}

// A submission must not exceed the limit on unconfigured tenants.
func TestSubmit_RefusesTooManyTenants(t *testing.T) {
	w := readyWorld(t, 45, 2, 2)
	w.core.cfg.MaxQueue = 10_000
	for n := 0; ; n += gangs.MaxSpecs {
		in := msg.SubmitRequest{Reply: 900}
		for i := range gangs.MaxSpecs {
			s := simSpec(8, 8)
			s.Tenant = fmt.Sprint("t", n+i)
			in.Specs = append(in.Specs, s)
		}
		waiting := len(w.core.gangs.All())
		if a := w.requestAnswer(in); a.Err == nil && n < 10_000 {
			continue
		} else if refused := new(gang.RefusedError); !errors.As(a.Err, &refused) || refused.Field != "tenant" || len(w.core.gangs.All()) != waiting {
			t.Errorf("with %d tenants: %v; %d gangs were accepted", n, a.Err, len(w.core.gangs.All())-waiting)
		}
		return
	}
}

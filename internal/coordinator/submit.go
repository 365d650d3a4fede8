package coordinator

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// submit accepts all gangs of a request or none.
func (c *Core) submit(in SubmitRequest) {
	accepted, err := c.gangs.byKey.replay(in.Specs)
	if accepted == nil && err == nil {
		if err = in.Rejected; err == nil {
			accepted, err = c.accept(in)
		}
	}
	c.answers = append(c.answers, gangsAnswer{in.Reply, accepted, err})
}

func (c *Core) accept(in SubmitRequest) ([]*entry, error) {
	if err := c.checkLimits(in.Specs); err != nil {
		return nil, err
	}
	if err := c.rates.check(c.cfg.Policy, in.Specs, c.now); err != nil {
		return nil, err
	}
	var accepted []*entry
	for i := range in.Specs {
		spec := in.Specs[i]
		c.templateNodes.prepare(&spec, in.Templates[spec.Template])
		g := newEntry(spec, c.gangs.nextSeq(c.now)+uint64(i)*gang.SeqStep, c.now)
		if there := c.gangs.get(g.rec.ID); there != nil && spec.Video != "" && len(in.Specs) == 1 {
			return []*entry{there}, nil // it was asked for before
		}
		if c.gangs.isDamaged(g.rec.ID) {
			return nil, gang.NameRefused(spec.Name, gang.Refuse("the gang already exists, but its records in Consul are corrupt; repair or delete gangs/%s and specs/%[1]s, then restart the leader", g.rec.ID))
		}
		if err := c.checkEntry(g, spec, in.Specs[:i]); err != nil {
			return nil, err
		}
		if err := c.checkUser(spec, in.Templates[spec.Template]); err != nil {
			return nil, err
		}
		accepted = append(accepted, g)
	}
	accepted, err := c.expand(in, accepted)
	if err != nil {
		return nil, err
	}
	c.rates.count(c.cfg.Policy, in.Specs, c.now)
	c.assignUsers(accepted, in.Templates)
	c.queue.add(accepted, in.Templates)
	for _, g := range accepted {
		c.checks.track(g)
		c.warmups.track(g)
	}
	return accepted, nil
}

// checkLimits reports whether the leader can take more gangs now.
func (c *Core) checkLimits(specs []gang.Spec) error {
	if !c.deciding() {
		return fmt.Errorf("accept gangs: the new leader is still reconciling cluster state: %w", gang.ErrNotNow)
	}
	if len(specs) == 1 && len(specs[0].Checks) > 0 {
		return nil // a required check restores capacity, and each node has at most one
	}
	if err := c.gangs.roomFor(specs, c.cfg.MaxQueue, c.cfg.Rules); err != nil {
		return fmt.Errorf("accept gangs: %w", err)
	}
	tenants := make([]string, len(specs))
	for i, spec := range specs {
		tenants[i] = spec.Tenant
	}
	return c.engine.CheckTenants(c.now, tenants...)
}

// checkEntry refuses a new gang that could never run or that policy forbids, and otherwise completes
// its record. earlier are the gangs before it in its submission.
func (c *Core) checkEntry(g *entry, spec gang.Spec, earlier []gang.Spec) error {
	if err := c.namedNodes.check(&spec); err != nil {
		return gang.NameRefused(spec.Name, err)
	}
	perNode, err := c.pools.admission.check(spec)
	if err = cmp.Or(c.applyPolicy(g.spec, earlier), c.gangs.ownSets.check(c.cfg.Policy, g.spec, earlier), err); err == nil {
		err = c.checkpoints.inherit(g)
	}
	if err != nil {
		return gang.NameRefused(spec.Name, err)
	}
	g.rec.PerNode, g.spec.GPUsPerNode = perNode, perNode
	return gang.NameRefused(spec.Name, c.checkResources(g.spec))
}

// add stores accepted gangs, and gives the engine those that are not blocked.
func (q *gangQueue) add(accepted []*entry, templates map[string]Template) {
	var together scheduler.Together
	for _, g := range accepted {
		if q.setInEngine(g, !g.rec.Blocked); g.inEngine {
			together = append(together, scheduler.Submit{Gang: q.estimator.forEngine(g)})
			q.arrived(g)
		}
		q.gangs.insert(g)
		t := templates[g.rec.Template]
		q.gangs.seeTemplate(g.rec.Template, t.Version)
		q.gangs.seeParkBudget(g.rec.Template, parkBudget{t.Version, t.ParkBytes})
	}
	q.create(accepted) // before anything is decided on them
	if err := q.engine.tell(together); err != nil {
		q.fault("queue accepted gangs: %w", err)
	}
}

// newEntry is a gang with all that its records will hold but PerNode.
func newEntry(spec gang.Spec, seq uint64, now time.Time) *entry {
	spec.Version = gang.SchemaVersion
	spec.Model = cmp.Or(spec.Model, spec.Template) // what its runner loads has a name
	id := gang.NewID(spec.Name, gang.Unique(seq))
	if spec.Video != "" {
		id = spec.GangOfVideo()
	}
	return &entry{spec: &spec, storage: storageNew, rec: gang.Record{
		Version: gang.SchemaVersion, ID: id, State: gang.Queued, Seq: seq,
		Tenant: spec.Tenant, Tier: spec.Tier, Template: spec.Template,
		GPUs: spec.GPUs, Accepted: gang.Millis(now),
	}}
}

// creation are the changes that make a gang durable for the first time.
func (g *entry) creation() []gang.Change {
	return []gang.Change{
		{Key: gang.SpecKey(g.rec.ID), Value: gang.Encode(g.spec), Create: true},
		{Key: gang.RecordKey(g.rec.ID), Value: gang.Encode(&g.rec), Create: true},
	}
}

// CheckSize refuses gangs whose records do not fit one transaction, and pipelines
// that are invalid or too large. JSON in Consul can be larger than it was sent,
// since it has '<', '>' and '&' escaped.
func CheckSize(specs []gang.Spec) error {
	size := 0
	for _, s := range specs {
		g := newEntry(s, math.MaxUint64, time.UnixMilli(0))
		g.rec.Accepted = math.MaxInt64
		g.rec.PerNode, g.spec.GPUsPerNode = s.GPUs, s.GPUs // at most
		alone := expansionBytes(s)
		for _, change := range g.creation() {
			alone += len(change.Key) + len(change.Value)
		}
		if alone > gang.MaxBatchBytes {
			return gang.NameRefused(s.Name, gang.RefuseField("params", "the stored gang is %d bytes, over the transaction limit of %d; put large inputs in the blob store",
				alone, gang.MaxBatchBytes))
		}
		size += alone * s.Count()
	}
	if slices.ContainsFunc(specs, gang.Spec.InPipeline) {
		return checkPipeline(specs, size)
	}
	if size > gang.MaxBatchBytes {
		return gang.Refuse("the stored gangs total %d bytes, over the transaction limit of %d; submit fewer at a time, or put large inputs in the blob store",
			size, gang.MaxBatchBytes)
	}
	return nil
}

// forEngine is the gang as the engine wants it for its next attempt.
func (g *entry) forEngine() scheduler.Gang {
	out := scheduler.Gang{
		ID: g.rec.ID, Seq: g.place(), Attempt: g.rec.Attempt + 1, Spec: g.spec,
		Submitted: time.UnixMilli(g.rec.Accepted).UTC(), Held: g.rec.Held, Accepted: true,
	}
	out.Avoid, out.Disfavor = g.rec.NodePreferences()
	if g.resumed != nil {
		out.Done = time.Duration(g.resumed.RunMillis) * time.Millisecond
		if g.rec.Rigid {
			out.Only = g.resumed.GPUs
		}
	}
	return out
}

// cancel ends a gang for good. What waits ends at once; what is placed ends
// when its processes are gone.
func (c *Core) cancel(in CancelRequest) {
	g := c.gangs.get(in.ID)
	if g == nil {
		c.act(Answer{Reply: in.Reply, Err: fmt.Errorf("cancel gang %s: %w", in.ID, gang.ErrNotFound)})
		return
	}
	err := c.cancelEntry(g)
	c.answers = append(c.answers, gangsAnswer{in.Reply, []*entry{g}, err})
}

func (c *Core) cancelEntry(g *entry) error {
	switch {
	case g.rec.State == gang.Stopping && g.rec.Target == gang.Cancelled, g.rec.State == gang.Cancelled:
		return nil
	case g.rec.State.Terminal():
		return fmt.Errorf("cancel gang %s: state is %s: %w", g.rec.ID, g.rec.State, gang.ErrTerminal)
	case !g.rec.State.Placed():
		c.endQueued(g, gang.Cancelled, "cancelled while queued")
		return nil
	case g.rec.State == gang.Stopping:
		c.hasten(g) // it fails already
		return nil
	case g.rec.State == gang.Finishing && c.results.awaitsResult(g):
		c.results.abandon(g)
	case g.rec.State == gang.Finishing:
		return fmt.Errorf("cancel gang %s: its result is already stored: %w", g.rec.ID, gang.ErrTerminal)
	}
	c.stop(g, gang.Stopping, gang.Cancelled, "cancelled", nil)
	return nil
}

// endQueued takes a gang that holds no GPUs to a terminal state.
func (c *Core) endQueued(g *entry, state gang.State, why string) {
	c.queue.dequeue(g)
	g.rec.Why = clip(why)
	g.rec.Times.Ended = g.endedAt(c.now)
	if c.move(g, state) {
		c.checkpoints.gangEnded(g) // of an earlier attempt
		c.stats.ended(g)
		c.retention.add(g)
		c.gangs.retire(g)
	}
}

// MaxSpecs bounds the gangs of one submission: with their specifications they
// fit one transaction.
const MaxSpecs = gang.MaxBatch / 2

// CheckCount refuses a submission that is empty or exceeds MaxSpecs.
func CheckCount(specs []gang.Spec) error {
	if len(specs) == 0 || len(specs) > MaxSpecs {
		return gang.Refuse("a submission must contain 1 to %d gangs, got %d", MaxSpecs, len(specs))
	}
	return nil
}

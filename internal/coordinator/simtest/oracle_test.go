package simtest

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// The liveness bounds, as stated in docs/internals/development.md.
const (
	// startBound limits how long a gang that the fault has not hit may wait while it fits on free, healthy GPUs.
	startBound = 15 * time.Second
	// failoverBound is added to startBound if the leader has failed.
	failoverBound = 15 * time.Second
	// handoverBound is added instead of failoverBound if the leader has lost Nomad or the blob store, or Consul was restored.
	handoverBound = 2 * time.Minute
	// restartBound is added to lost_after for a gang that the fault has hit.
	restartBound = 2 * time.Minute
	// returnBound is the time from a repair until gangd uses the repaired part again.
	returnBound = time.Minute
	// endBound limits the time from a gang's submission until its end. The longest program runs for three minutes.
	endBound = 30 * time.Minute
)

// The scenarios' step_timeout and blob.outage_timeout are shorter than the defaults, only so that the tests run faster.
const (
	stepTimeout   = 30 * time.Second
	resultTimeout = 2 * time.Minute
)

const oracleInterval = time.Second

// oracle checks the liveness bounds without relying on gangd's own view. It knows which GPUs are healthy from the
// injected fault, and which gangs compute from the simulated ranks. From gangd it takes only the stored state and
// placement of each gang.
type oracle struct {
	w     *world
	gangs []*watchedGang
	// damaged holds the GPUs that the fault affects, indexed by node number.
	damaged []cluster.Mask
	// outage is true while a shared service is down. No gang has to start then.
	outage bool
	// hadOutage stays true after the outage has ended.
	hadOutage bool
	// returnsAt is when repaired GPUs and services must be in use again, or zero if none is pending.
	returnsAt time.Time
	// returnsAfter is the time from a repair until returnsAt. It is returnBound, or the documented time for which
	// gangd excludes such GPUs.
	returnsAfter time.Duration
	// delay is added to the bounds, for a failover or a handover.
	delay time.Duration
	// restartDelay is added only for the gangs that the fault has hit.
	restartDelay time.Duration
	// suspects is the number of nodes on which gangd may withhold healthy GPUs until suspectsUntil, because it has
	// inferred a fault.
	suspects      int
	suspectsUntil time.Time
	// neverUploads is a node that will not reach the blob store again, or nil. A program that has succeeded there is not
	// run again, so its gang waits for days for the only copy of its files.
	neverUploads *node
}

type watchedGang struct {
	*submission
	submitted time.Time
	record    gang.Record
	// recordIndex is Consul's index of the record.
	recordIndex uint64
	// hit is true if the gang was the fault's target, or was ever placed on a damaged GPU.
	hit bool
	// attempt and step are the gang's latest progress. waited is how long the gang has fit on free GPUs since it last
	// made progress.
	attempt *computation
	step    int
	waited  time.Duration
	// reason is the leader's wait reason when half of the bound had passed.
	reason string
}

func newOracle(w *world) *oracle {
	o := &oracle{w: w, damaged: make([]cluster.Mask, len(w.nodes)), returnsAfter: returnBound}
	w.after(oracleInterval, o.check)
	return o
}

func (o *oracle) watch(sub *submission) {
	o.gangs = append(o.gangs, &watchedGang{submission: sub, submitted: o.w.now, hit: sub.spec.Tenant == victimTenant})
}

const allGPUs = cluster.Mask(1<<gpusPerNode - 1)

func (o *oracle) damageNode(n *node) { o.damaged[n.number] = allGPUs }

func (o *oracle) damageGPUs(n *node, gpus ...int) { o.damaged[n.number] |= cluster.MaskOf(gpus) }

func (o *oracle) beginOutage() {
	o.outage = true
	o.hadOutage = true
}

func (o *oracle) allowSuspects(nodes int, d time.Duration) {
	o.suspects = nodes
	o.suspectsUntil = o.w.now.Add(d)
}

func (o *oracle) repair() {
	o.outage = false
	o.returnsAt = o.w.now.Add(o.returnsAfter)
}

// recovering reports whether gangd may still avoid what has been repaired.
func (o *oracle) recovering() bool { return o.w.now.Before(o.returnsAt) }

// capacityRestored reports whether the deadline has passed for all the GPUs that gangd must return to service.
func (o *oracle) capacityRestored() bool {
	permanent := o.suspectsUntil.Sub(o.w.now) > forever/2
	return o.returnsAt.IsZero() && (o.suspects == 0 || permanent)
}

func (o *oracle) healthyGPUs() (count int) {
	for _, damaged := range o.damaged {
		count += gpusPerNode - damaged.Count()
	}
	return count
}

// freeNodes counts the nodes that certainly have enough free GPUs for a member.
func (o *oracle) freeNodes(gpus int) int {
	return countNodes(gpus, o.unavailable(nil)) - o.suspects
}

func (o *oracle) settled(sub *submission) bool { return sub.waitsForRepair || o.w.ended[sub.id] != "" }

func (o *oracle) allSettled() bool {
	return !slices.ContainsFunc(o.gangs, func(g *watchedGang) bool { return !g.waitsForRepair })
}

func (o *oracle) check() {
	o.w.after(oracleInterval, o.check)
	if !o.returnsAt.IsZero() && !o.recovering() {
		clear(o.damaged)
		o.returnsAt = time.Time{}
	}
	if !o.w.now.Before(o.suspectsUntil) {
		o.suspects = 0
	}
	for _, g := range o.gangs {
		o.readRecord(g)
	}
	o.gangs = slices.DeleteFunc(o.gangs, o.checkEnd)
	if o.outage || o.hadOutage && o.recovering() {
		return
	}
	for _, g := range o.gangs {
		o.checkWait(g)
	}
}

func (o *oracle) readRecord(g *watchedGang) {
	pair := o.w.store.pairs[prefix+gang.RecordKey(g.id)]
	if pair != nil && pair.ModifyIndex != g.recordIndex {
		g.record = o.w.blobs.latestRecord(g.id)
		g.recordIndex = pair.ModifyIndex
	}
	for _, m := range g.record.Members {
		g.hit = g.hit || o.damaged[o.w.nodeOf(m.Node).number]&cluster.MaskOf(m.GPUs) != 0
	}
	for _, member := range g.record.Uploading {
		if g.record.State == gang.Finishing && o.w.nodeOf(g.record.Members[member].Node) == o.neverUploads {
			g.waitsForRepair = true
		}
	}
	for _, a := range g.record.Attempts { // an attempt can end between two checks
		for _, m := range a.Members {
			g.hit = g.hit || o.damaged[o.w.nodeOf(m.Node).number] != 0
		}
	}
}

// checkEnd reports whether a gang has ended. It fails the simulation if the gang took too long, or did not succeed,
// unless the gang's owner caused that.
func (o *oracle) checkEnd(g *watchedGang) bool {
	switch state := g.record.State; {
	case g.waitsForRepair:
		g.submitted = o.w.now
	case !state.Terminal() && o.w.now.Sub(g.submitted) > endBound+o.restartDelay:
		o.fail(g, "has not ended after %s", endBound+o.restartDelay)
	case state == gang.Failed && !g.faulty, state == gang.Cancelled && !g.cancelled:
		o.fail(g, "did not succeed")
	}
	return g.record.State.Terminal()
}

func (o *oracle) checkWait(g *watchedGang) {
	if c := o.w.latestAttempt[string(g.id)]; c != nil && len(c.states) > 1 && (c != g.attempt || len(c.states) != g.step) {
		g.attempt = c
		g.step = len(c.states)
		g.waited = 0
		return
	}
	if !g.wantsGPUs() || !o.fits(g, o.suspects) || slices.ContainsFunc(o.gangs, o.mayReserve) {
		return
	}
	g.waited += oracleInterval
	bound := startBound
	if g.hit {
		bound = gang.DefaultLostAfter(g.spec.Tier) + restartBound + o.restartDelay
	}
	bound += o.delay
	if g.waited <= bound/2 {
		g.reason = ""
	} else if g.reason == "" {
		g.reason = o.explain(g)
	}
	if g.waited > bound {
		o.fail(g, "has waited for over %s although it fits on free, healthy GPUs", bound)
	}
}

// wantsGPUs reports whether a gang has work left that could be done.
func (g *watchedGang) wantsGPUs() bool {
	computed := g.attempt != nil && g.attempt.from+g.step > g.steps && g.attempt.run.Number == g.record.Attempt
	delivering := computed && g.record.State != gang.Queued
	return !delivering && !g.faulty && !g.cancelled && !g.waitsForRepair
}

// mayReserve reports whether a gang waits for busy GPUs. The scheduler may then reserve free GPUs for it, so other
// gangs may have to wait.
func (o *oracle) mayReserve(g *watchedGang) bool {
	members := g.spec.GPUs / g.spec.GPUsPerNode
	couldRun := o.recovering() || countNodes(g.spec.GPUsPerNode, o.damaged) >= members
	return g.record.State == gang.Queued && couldRun && !o.fits(g, 0)
}

// fits reports whether a gang fits on the free, healthy GPUs, even if gangd withholds some nodes.
func (o *oracle) fits(g *watchedGang, withheld int) bool {
	return countNodes(g.spec.GPUsPerNode, o.unavailable(g))-withheld >= g.spec.GPUs/g.spec.GPUsPerNode
}

// countNodes counts the nodes that have at least this many available GPUs.
func countNodes(gpus int, unavailable []cluster.Mask) (nodes int) {
	for _, taken := range unavailable {
		if gpusPerNode-taken.Count() >= gpus {
			nodes++
		}
	}
	return nodes
}

// unavailable returns each node's GPUs that are damaged or used by a gang other than g.
func (o *oracle) unavailable(g *watchedGang) []cluster.Mask {
	gpus := slices.Clone(o.damaged)
	for _, n := range o.w.nodes {
		for _, k := range n.keepers {
			if k.runsProgram() && (g == nil || k.run.run.Gang != string(g.id)) {
				gpus[n.number] |= cluster.MaskOf(k.gpus)
			}
		}
	}
	// A gang also holds its GPUs while it launches or uploads. Its own bounds limit that time.
	for _, other := range o.gangs {
		if other != g && (other.record.State == gang.Launching || other.record.State == gang.Running) {
			for _, m := range other.record.Members {
				gpus[o.w.nodeOf(m.Node).number] |= cluster.MaskOf(m.GPUs)
			}
		}
	}
	return gpus
}

// runsProgram reports whether the lane has a gang's processes. An idle runner does not count.
func (k *keeper) runsProgram() bool {
	return k.run != nil && slices.ContainsFunc(k.run.ranks, (*rank).isAlive) && (k.noProtocol() || !k.run.over)
}

// explain returns the leader's reason for a gang's state, for use in failure messages.
func (o *oracle) explain(g *watchedGang) string {
	for _, a := range o.w.agents {
		if a.term == nil || a.term.core == nil {
			continue
		}
		if status := a.term.core.View().Gang(g.id); status != nil && status.Wait != nil {
			return fmt.Sprintf("%s: %s", status.Wait.Code, status.Wait.Detail)
		}
	}
	return g.record.Why
}

func (o *oracle) fail(g *watchedGang, format string, args ...any) {
	o.w.logNodes()
	o.w.failf("gang %s of %d GPUs %s; it is %s in attempt %d: %s", cmp.Or(string(g.id), g.spec.Name), g.spec.GPUs,
		fmt.Sprintf(format, args...), cmp.Or(g.record.State, "not accepted"), g.record.Attempt, cmp.Or(o.explain(g), g.reason))
}

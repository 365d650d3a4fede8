package health

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/check"
	"github.com/gangd/gangd/internal/coordinator/writeset"
	"github.com/gangd/gangd/internal/gang"
)

// Gate tracks the GPUs that take no gangs until they pass a required check. gpus holds them, keyed by UUID. nodes
// holds the GPUs that each node is already known to have, keyed by node ID.
//
// The operator has configured these checks, so waiting for one is normally not an inferred removal. It becomes one
// after the check has failed, or if the wait follows an inferred quarantine.
type Gate struct {
	triggers    []check.Trigger
	gpus, nodes *writeset.Table[check.Record]
}

// NewGate returns a gate that holds nothing.
func NewGate(writes *writeset.Set, triggers []check.Trigger) *Gate {
	return &Gate{
		triggers: triggers,
		gpus:     writeset.NewTable[check.Record](writes, writeset.Check, check.GPUKey),
		nodes:    writeset.NewTable[check.Record](writes, writeset.Check, check.NodeKey),
	}
}

// Requires reports whether a trigger is configured.
func (g *Gate) Requires(t check.Trigger) bool { return slices.Contains(g.triggers, t) }

// Restore loads stored records, and deletes those of triggers that are no longer configured.
func (g *Gate) Restore(records []*check.Record) {
	for _, r := range records {
		if r.GPU != "" {
			g.gpus.Load(r.GPU, *r)
		} else {
			g.nodes.Load(r.Node, *r)
		}
	}
	g.gpus.DeleteFunc(func(r check.Record) bool { return !g.Requires(r.Trigger) })
	g.nodes.DeleteFunc(func(check.Record) bool { return !g.Requires(check.OnJoin) })
}

// Require makes GPUs await a check, if the trigger is configured.
func (g *Gate) Require(t check.Trigger, uuids []string, now time.Time) {
	if !g.Requires(t) {
		return
	}
	for _, uuid := range uuids {
		g.gpus.Put(uuid, check.Record{Version: gang.SchemaVersion, GPU: uuid, Trigger: t, Since: gang.Millis(now)})
	}
}

// afterQuarantine requires a check of a GPU whose quarantine has ended, if that trigger is configured. After an
// inferred quarantine, the wait for the check has an expiry too. Otherwise a broken check would keep the GPU out of
// service forever.
func (g *Gate) afterQuarantine(q gang.Quarantine, now time.Time) {
	if !g.Requires(check.OnQuarantine) {
		return
	}
	r := check.Record{Version: gang.SchemaVersion, GPU: q.UUID, Trigger: check.OnQuarantine, Since: gang.Millis(now)}
	old, awaits := g.gpus.Get(q.UUID)
	mustPass := awaits && old.Until == 0
	if q.Inferred() && !mustPass {
		r.Until = gang.Millis(now.Add(UnconfirmedTTL))
	}
	g.gpus.Put(q.UUID, r)
}

// RecordFailure records that a check has run and failed on these GPUs. It extends each wait that has an expiry.
func (g *Gate) RecordFailure(uuids []string, now time.Time) {
	for _, uuid := range uuids {
		if r, _ := g.gpus.Get(uuid); r.Until != 0 {
			r.Until = gang.Millis(now.Add(ConfirmedTTL))
			g.gpus.Put(uuid, r)
		}
	}
}

// inferred lists the GPUs that are withheld after a failed check or an inferred quarantine, unsorted.
func (g *Gate) inferred() (uuids []string) {
	for _, r := range g.gpus.Unordered() {
		if !r.Deferred && (r.Until != 0 || r.Failure != "") {
			uuids = append(uuids, r.GPU)
		}
	}
	return uuids
}

// matching lists the GPUs whose records match, sorted.
func (g *Gate) matching(match func(check.Record) bool) (uuids []string) {
	for _, r := range g.gpus.Unordered() {
		if match(r) {
			uuids = append(uuids, r.GPU)
		}
	}
	slices.Sort(uuids)
	return uuids
}

// deferred lists the GPUs that the breaker keeps in service, sorted.
func (g *Gate) deferred() []string {
	return g.matching(func(r check.Record) bool { return r.Deferred })
}

func (g *Gate) setDeferred(uuids []string, deferred bool) {
	for _, uuid := range uuids {
		if r, awaits := g.gpus.Get(uuid); awaits && r.Deferred != deferred {
			r.Deferred = deferred
			g.gpus.Put(uuid, r)
		}
	}
}

// expire ends the waits that are due, and returns their GPUs.
func (g *Gate) expire(now time.Time) []string {
	due := g.matching(func(r check.Record) bool { return r.Until != 0 && r.Until <= gang.Millis(now) })
	for _, uuid := range due {
		g.gpus.Delete(uuid)
	}
	return due
}

// Observe requires a check of the GPUs that a node reports for the first time, and returns them. It exempts GPUs in
// use, so that enabling the setting does not empty a working cluster.
func (g *Gate) Observe(node string, uuids []string, inUse func(uuid string) bool, now time.Time) []string {
	r, _ := g.nodes.Get(node)
	added := slices.DeleteFunc(slices.Clone(uuids), func(uuid string) bool { return slices.Contains(r.Known, uuid) })
	if len(added) == 0 {
		return nil
	}
	added = slices.DeleteFunc(added, inUse)
	g.Require(check.OnJoin, added, now) // write this first, so that the GPUs are still checked if only one of two transactions commits
	g.nodes.Put(node, check.Record{Version: gang.SchemaVersion, Node: node, Known: uuids})
	return added
}

// Awaits returns the record of a GPU that awaits a check.
func (g *Gate) Awaits(uuid string) (check.Record, bool) { return g.gpus.Get(uuid) }

// Empty reports whether no GPU awaits a check.
func (g *Gate) Empty() bool { return g.gpus.Len() == 0 }

// Reason returns why a GPU awaits a check, and whether it does.
func (g *Gate) Reason(uuid string) (string, bool) {
	switch r, awaits := g.gpus.Get(uuid); {
	case !awaits || r.Deferred:
		return "", false
	case r.Failure != "":
		return "required check did not pass: " + r.Failure, true
	default:
		return "awaiting the required check after " + string(r.Trigger), true
	}
}

// RecordPass releases the GPUs of a successful check that began at the given time. A GPU stays withheld if a later event
// has required another check.
func (g *Gate) RecordPass(uuids []string, began time.Time) {
	for _, uuid := range uuids {
		if r, _ := g.gpus.Get(uuid); r.Since <= gang.Millis(began) {
			g.gpus.Delete(uuid)
		}
	}
}

// fail records why GPUs did not pass. They are due again at retryAt, in Unix milliseconds.
func (g *Gate) fail(uuids []string, why string, retryAt int64) {
	for _, uuid := range uuids {
		if r, awaits := g.gpus.Get(uuid); awaits && (r.Failure != why || r.RetryAt != retryAt) {
			r.Failure = why
			r.RetryAt = retryAt
			g.gpus.Put(uuid, r)
		}
	}
}

// DeleteFunc deletes the records for which gone returns true.
func (g *Gate) DeleteFunc(gone func(check.Record) bool) {
	g.nodes.DeleteFunc(gone)
	g.gpus.DeleteFunc(gone)
}

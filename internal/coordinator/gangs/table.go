package gangs

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/feed"
	"github.com/gangd/gangd/internal/coordinator/nodesets"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/coordinator/templates"
	"github.com/gangd/gangd/internal/gang"
)

// Table owns the gangs. Only its methods, and those of its Queue and Publisher, change them, so that every change
// updates the indexes and reaches the step's writes.
type Table struct {
	Index
	step      *step.Step
	engine    *feed.Engine
	templates *templates.Registry
	nodeName  func(id string) string
	// subscribers are the tenants that get a webhook event when one of their gangs ends.
	subscribers []string
}

// NewTable returns an empty table.
func NewTable(s *step.Step, engine *feed.Engine, registry *templates.Registry, nodeName func(id string) string) *Table {
	return &Table{step: s, engine: engine, templates: registry, nodeName: nodeName, Index: Index{
		byID: make(map[gang.ID]*Gang), live: make(map[string]int), ownSets: make(nodesets.Own), unannounced: make(map[gang.ID]bool),
		byKey: make(submissions), versions: make(requestedVersions), kept: keptGangs{byTenant: make(map[string]int)},
		pipelines: pipelineIndex{arrays: make(map[gang.ID]*gangGroup), dependents: make(map[gang.ID]map[gang.ID]int), due: make(map[gang.ID]bool)},
	}}
}

// move changes a gang's state, and reports whether the transition is valid. An invalid transition is logged as an
// internal error.
func (t *Table) move(g *Gang, to gang.State) bool {
	next, err := g.rec.State.Next(to)
	if err != nil {
		t.step.ReportInternalError("change state of gang %s: %w", g.rec.ID, err)
		return false
	}
	t.edit(g).State = next
	return true
}

// End moves a gang to a terminal state, and reports whether the transition is valid.
func (t *Table) End(g *Gang, outcome gang.State, why string) bool {
	if g.rec.State.Placed() {
		t.DiscardExits(g)
	}
	if !t.move(g, outcome) {
		return false
	}
	r := t.edit(g)
	r.Blocked = false
	r.Home = nil
	r.Target = ""
	r.Why = why
	r.Times.Ended = cmp.Or(r.Times.Ended, g.endedAt(t.step.Now()))
	g.cause = causeKnown
	g.lanes = nil
	t.eraseSecrets(g)
	t.pipelines.recordEnd(g)
	t.recordEnding(g)
	t.liveTotal--
	t.live[r.Tenant]--
	if t.live[r.Tenant] == 0 {
		delete(t.live, r.Tenant)
	}
	t.templates.Release(r.Template)
	t.ownSets.Add(g.spec, -1)
	return true
}

func (t *Table) eraseSecrets(g *Gang) {
	if erased := g.spec.WithoutSecrets(); erased != g.spec {
		t.replaceSpec(g, erased)
	}
}

// Redact removes the parameters, messages and result of a gang that has ended.
func (t *Table) Redact(g *Gang) {
	t.byKey.remove(g)
	r := t.replaceSpec(g, g.spec.WithoutParams())
	r.RedactMessages()
	// The files are deleted with the video.
	r.Artifact = nil
	r.Thumbnail = nil
	r.Outputs = nil
}

// insert adds a gang to all indexes.
func (t *Table) insert(g *Gang) {
	t.byID[g.rec.ID] = g
	t.byKey.add(g)
	t.pipelines.add(g)
	t.versions.add(g)
	t.bySeq = insertBySeq(t.bySeq, g)
	if g.rec.Unannounced {
		t.unannounced[g.groupID()] = true
	}
	if !g.rec.State.Terminal() {
		t.liveTotal++
		t.live[g.rec.Tenant]++
		t.templates.Retain(g.rec.Template)
		t.ownSets.Add(g.spec, 1)
	}
}

// insertBySeq adds a gang to a list in order of acceptance.
func insertBySeq(list []*Gang, g *Gang) []*Gang {
	at, _ := slices.BinarySearchFunc(list, g.rec.Seq, func(e *Gang, seq uint64) int { return cmp.Compare(e.rec.Seq, seq) })
	return slices.Insert(list, at, g)
}

// Remove drops a gang that has ended, and marks its records for deletion.
func (t *Table) Remove(g *Gang) {
	g.storage = storageDeleted
	delete(t.byID, t.edit(g).ID)
	t.byKey.remove(g)
	t.pipelines.remove(g)
	at, _ := slices.BinarySearchFunc(t.bySeq, g.rec.Seq, func(e *Gang, seq uint64) int { return cmp.Compare(e.rec.Seq, seq) })
	t.bySeq = slices.Delete(t.bySeq, at, at+1)
}

// SetDamaged records the sorted IDs of the gangs whose records could not be restored, so that no new gang gets one of them.
func (t *Table) SetDamaged(ids []gang.ID) { t.damaged = ids }

// Restore adds a stored gang. spec is nil if its specification is lost.
func (t *Table) Restore(rec *gang.Record, spec *gang.Spec) *Gang {
	g := &Gang{rec: *rec, spec: spec, specLost: spec == nil, attempt: attempt{stepsByRank: make(map[int]int)}}
	if g.specLost {
		g.spec = &gang.Spec{Name: string(rec.ID), Template: rec.Template, Tenant: rec.Tenant, Tier: rec.Tier, GPUs: rec.GPUs}
		if !rec.State.Terminal() {
			t.step.ReportInternalError("restore gang %s: its specification is missing from Consul; its parameters are lost", rec.ID)
		}
	}
	g.rec.UpgradeRetention(g.spec)
	g.spec.GPUsPerNode = rec.PerNode
	g.spec.Tier = cmp.Or(rec.Tier, g.spec.Tier) // an update can span two transactions, so the record's tier wins
	g.firstStepCounted = rec.Times.Started != 0 || slices.ContainsFunc(rec.Attempts, func(a gang.Attempt) bool { return a.Started != 0 })
	if g.rec.State == gang.Running {
		// Compute the start relative to the current monotonic time, so that a later change of the clock does not
		// count as run time.
		g.runBegan = t.step.Now().Add(-max(0, t.step.Now().Sub(time.UnixMilli(g.rec.Times.Started+g.rec.Times.PausedMillis))))
	}
	g.resumed = g.rec.NewestBefore(g.rec.Attempt)
	if !g.rec.State.Placed() {
		g.resumed = g.rec.NewestCheckpoint()
	}
	if g.rec.BackoffUntil > 0 {
		g.notBefore = t.step.Now().Add(min(time.UnixMilli(g.rec.BackoffUntil).Sub(t.step.Now()), gang.Backoff(g.rec.Failures+2)))
	}
	t.insert(g)
	return g
}

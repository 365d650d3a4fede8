package coordinator

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// gangTable indexes the gangs that are in Consul, and the templates they use.
type gangTable struct {
	byID  map[gang.ID]*entry
	bySeq []*entry // in order of acceptance
	// live counts the gangs that have not ended, by tenant; liveTotal is the sum.
	live      map[string]int
	liveTotal int
	templates map[string]*known // of live gangs, by name
	ownSets   ownSets
	damaged   []gang.ID // sorted
	byKey     submissions
	pipelines pipelineIndex
	kept      keptGangs
	versions  requestedVersions
}

func newGangTable() *gangTable {
	return &gangTable{byID: make(map[gang.ID]*entry), live: make(map[string]int), templates: make(map[string]*known), ownSets: make(ownSets), byKey: make(submissions), pipelines: newPipelineIndex(), versions: make(requestedVersions)}
}

// get returns a gang, or nil.
func (t *gangTable) get(id gang.ID) *entry { return t.byID[id] }

// all lists the gangs in order of acceptance. It is valid until the next insert or remove.
func (t *gangTable) all() []*entry { return t.bySeq }

// setDamaged reserves the sorted IDs of gangs whose records could not be restored.
func (t *gangTable) setDamaged(ids []gang.ID) { t.damaged = ids }

func (t *gangTable) isDamaged(id gang.ID) bool {
	_, found := slices.BinarySearch(t.damaged, id)
	return found
}

// remove drops a gang that has ended, and marks its records for deletion.
func (t *gangTable) remove(g *entry) {
	g.storage = storageDeleted
	delete(t.byID, g.rec.ID)
	t.byKey.remove(g)
	t.pipelines.remove(g)
	at, _ := slices.BinarySearchFunc(t.bySeq, g.rec.Seq, func(e *entry, seq uint64) int { return cmp.Compare(e.rec.Seq, seq) })
	t.bySeq = slices.Delete(t.bySeq, at, at+1)
}

// ofRun returns the gang of a run, if it is of its present attempt.
func (t *gangTable) ofRun(r Run) *entry {
	if g := t.get(r.Gang); g != nil && g.rec.Attempt == r.Attempt {
		return g
	}
	return nil
}

// active returns the gang of a run that is launching or running.
func (t *gangTable) active(r Run) *entry {
	g := t.ofRun(r)
	if g == nil || (g.rec.State != gang.Launching && g.rec.State != gang.Running) {
		return nil
	}
	return g
}

// insert puts a gang among all, by its Seq.
func (t *gangTable) insert(g *entry) {
	t.byID[g.rec.ID] = g
	t.byKey.add(g)
	t.pipelines.add(g)
	t.versions.add(g)
	t.bySeq = insertBySeq(t.bySeq, g)
	if !g.rec.State.Terminal() {
		t.liveTotal++
		t.live[g.rec.Tenant]++
		t.needTemplate(g.rec.Template)
		t.ownSets.add(g.spec, 1)
	}
}

// retire counts a gang that has ended.
func (t *gangTable) retire(g *entry) {
	g.lanes = nil
	g.eraseSecrets()
	t.pipelines.ended(g)
	t.liveTotal--
	if t.live[g.rec.Tenant]--; t.live[g.rec.Tenant] == 0 {
		delete(t.live, g.rec.Tenant)
	}
	t.dropTemplate(g.rec.Template)
	t.ownSets.add(g.spec, -1)
}

// nextSeq is larger by a step than every Seq that was given before: microseconds, but never
// back, whatever the clock does.
func (t *gangTable) nextSeq(now time.Time) uint64 {
	seq := uint64(now.UnixMicro())
	if n := len(t.bySeq); n > 0 {
		seq = max(seq, t.bySeq[n-1].rec.Seq+gang.SeqStep)
	}
	return seq
}

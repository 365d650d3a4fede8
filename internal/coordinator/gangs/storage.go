package gangs

import (
	"cmp"

	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/recovery"
	"github.com/gangd/gangd/internal/coordinator/writeset"
	"github.com/gangd/gangd/internal/gang"
)

// edit returns a gang's record for modification, and stores it at the end of the step.
func (t *Table) edit(g *Gang) *gang.Record {
	t.step.Writes().Add((*storedGang)(g))
	return t.editLazily(g)
}

// editLazily is like edit, but does not cause a write: the next edit stores the change. It is for frequent changes
// that a new leader can recover or does not need.
func (t *Table) editLazily(g *Gang) *gang.Record {
	t.step.Gangs.Wake(g.rec.ID)
	return &g.rec
}

// replaceSpec is like edit, and also replaces the specification. A specification is never modified in place, because
// the engine and views share it.
func (t *Table) replaceSpec(g *Gang, spec *gang.Spec) *gang.Record {
	g.spec = spec
	if g.storage == storageWritten {
		g.storage = storageReplaced
	}
	return t.edit(g)
}

// storedGang adapts a gang to writeset.Record. It is unexported, so that only this package's transitions can write gangs.
type storedGang Gang

func (*storedGang) Kind() writeset.Kind { return writeset.Gang }
func (g *storedGang) Watched() gang.ID  { return g.rec.ID }

func (g *storedGang) Changes() []gang.Change {
	switch g.storage {
	case storageDeleted:
		return []gang.Change{{Key: gang.RecordKey(g.rec.ID)}, {Key: gang.SpecKey(g.rec.ID)}}
	case storageReplaced:
		g.storage = storageWritten
		// Write the record first. If these changes fall into two transactions, the gang must have ended before it
		// loses its secrets.
		return []gang.Change{{Key: gang.RecordKey(g.rec.ID), Value: gang.Encode(&g.rec)}, {Key: gang.SpecKey(g.rec.ID), Value: gang.Encode(g.spec)}}
	case storageNew:
		g.storage = storageWritten
		return g.creationChanges()
	}
	return []gang.Change{{Key: gang.RecordKey(g.rec.ID), Value: gang.Encode(&g.rec)}}
}

// creationChanges returns the writes that store a new gang.
func (g *storedGang) creationChanges() []gang.Change {
	return []gang.Change{
		{Key: gang.SpecKey(g.rec.ID), Value: gang.Encode(g.spec), Create: true},
		{Key: gang.RecordKey(g.rec.ID), Value: gang.Encode(&g.rec), Create: true},
	}
}

// storageState determines what the next write of a gang does.
type storageState int

const (
	storageWritten  storageState = iota // update the record
	storageNew                          // create the record and the specification
	storageReplaced                     // overwrite both
	storageDeleted                      // delete both
)

// maxRecordBytes returns an upper estimate of the record's size. It avoids encoding the record for every charged
// lane, which would be quadratic in the number of members.
func (g *Gang) maxRecordBytes() int {
	const fixed, perMember, perGPU, perOutput, perPartial, perAttempt, perAttemptMember, perWriter = 3 << 10, 90, 3, 190, 350, 900, 200, 250
	members := max(g.rec.GPUs/max(1, g.rec.PerNode), len(g.rec.Members))
	attempts := (len(g.rec.Attempts) + 1) * (perAttempt + perAttemptMember*min(members, gang.MaxAttemptMembers))
	writers := 0
	for _, w := range g.rec.LostWriters {
		writers += perWriter + len(w.NodeName)
	}
	warnings := 2*len(g.rec.OutputWarning) + len(g.rec.PreemptionWarning)
	warnings += len(g.rec.Notices) * 2 * gang.MaxNoticeBytes
	memberLists := len("65535,") * (len(g.rec.FinalMembers) + len(g.rec.Exited) + len(g.rec.Uploading))
	return fixed + writers + warnings + memberLists + members*(perMember+perGPU*g.rec.PerNode) + outputBytes(len(g.rec.Outputs), perOutput) + outputBytes(len(g.rec.Partial), perPartial) + attempts
}

// outputBytes estimates the size of a list of n outputs of bytesEach bytes, of which a few also have long warnings.
func outputBytes(n, bytesEach int) int { return n*bytesEach + min(n, gang.MaxOutputWarnings)*600 }

// create stores new gangs, all or none.
func (t *Table) create(gangs []*Gang) {
	t.step.EndBatch()
	suffixes := make([]string, len(gangs))
	for i, g := range gangs {
		suffixes[i] = t.edit(g).ID.Suffix()
	}
	t.step.EndBatchWithMarkers(func() (begin, commit gang.Batch) { return recovery.Markers(suffixes) })
}

// ChargeBytes implements lanes.Gangs.
func (t *Table) ChargeBytes(id gang.ID) int {
	if g := t.Get(id); g != nil && !t.step.Writes().Bound((*storedGang)(g)) {
		return g.maxRecordBytes()
	}
	return 0
}

// BindCharge implements lanes.Gangs.
func (t *Table) BindCharge(id gang.ID) {
	if g := t.Get(id); g != nil {
		t.step.Writes().Bind((*storedGang)(g), g.maxRecordBytes())
	}
}

// Charge implements lanes.Gangs.
func (t *Table) Charge(l *lanes.Lane, gpuMillis int64) {
	g := t.Get(l.Gang())
	if g == nil {
		return
	}
	r := t.edit(g)
	r.GPUMillis += gpuMillis
	r.Utilization = r.Utilization.Plus(l.Utilization())
	if g.Working(l) {
		r.Times.ReleasedGPUs += len(l.GPUs())
		r.Times.Released = cmp.Or(r.Times.Released, gang.Millis(t.step.Now()))
	}
}

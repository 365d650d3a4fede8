package simtest

import (
	"bytes"
	"strings"
	"unsafe"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

// storedRecords holds the records that Consul has once all batches of one term are committed.
type storedRecords struct {
	gangs map[gang.ID]*row[gang.Record]
	specs map[gang.ID]*row[gang.Spec]
	lanes map[gang.LaneID]*row[gang.Lane]
}

// row holds a stored record in value. matched is a shallow copy of the in-memory record when it last equaled value.
type row[T any] struct{ value, matched T }

// newStoredRecords copies the records, because the core takes ownership of them.
func newStoredRecords(found msg.Restored) *storedRecords {
	s := &storedRecords{make(map[gang.ID]*row[gang.Record]), make(map[gang.ID]*row[gang.Spec]), make(map[gang.LaneID]*row[gang.Lane])}
	for _, r := range found.Gangs {
		s.apply(gang.Change{Key: gang.RecordKey(r.ID), Value: gang.Encode(r)})
		if spec := found.Specs[r.ID]; spec != nil {
			s.apply(gang.Change{Key: gang.SpecKey(r.ID), Value: gang.Encode(spec)})
		}
	}
	for _, l := range found.Lanes {
		s.apply(gang.Change{Key: gang.LaneKey(l.Node, l.ID), Value: gang.Encode(l)})
	}
	return s
}

func (s *storedRecords) apply(c gang.Change) {
	switch kind, _, _ := strings.Cut(c.Key, "/"); kind {
	case "gangs":
		put(s.gangs, c, gang.DecodeRecord)
	case "specs":
		put(s.specs, c, gang.DecodeSpec)
	case "lanes":
		put(s.lanes, c, gang.DecodeLane)
	}
}

func put[K ~string, T any](records map[K]*row[T], c gang.Change, decode func(string, []byte) (*T, error)) {
	id := K(c.Key[strings.LastIndex(c.Key, "/")+1:])
	if c.Value == nil {
		delete(records, id)
		return
	}
	record, err := decode(c.Key, c.Value)
	if err != nil {
		panic(violation{"an unreadable record is stored: " + err.Error()})
	}
	records[id] = &row[T]{value: *record}
}

// deepEvery is the number of steps between two full comparisons. Only those detect a change behind a pointer or slice.
const deepEvery = 512

// checkStored checks that a step has written every change that it made to a gang or lane.
func (w *world) checkStored(t *term, out msg.Effects) {
	if w.mutation != (mutation{}) && !w.mutation.noWrite {
		return // another invariant must detect the mutation
	}
	s := t.stored
	view := t.core.View()
	for _, batch := range out.Batches {
		for _, change := range batch {
			if !w.mutation.noWrite || !bytes.Contains(change.Value, []byte(`"state":"busy"`)) {
				s.apply(change)
			}
		}
	}
	gangs := 0
	lanes := view.LaneRecords()
	for r, spec := range view.Records {
		gangs++
		s.gangs[r.ID].compare(w, &r, ignoreDeferredOfGang)
		if spec != nil {
			s.specs[r.ID].compare(w, spec, func(_, _ *gang.Spec) {})
		}
	}
	for i := range lanes {
		s.lanes[lanes[i].ID].compare(w, &lanes[i], ignoreDeferredOfLane)
	}
	if gangs != len(s.gangs) || len(lanes) != len(s.lanes) {
		w.failf("memory has %d gangs and %d lanes, but %d and %d are stored", gangs, len(lanes), len(s.gangs), len(s.lanes))
	}
}

// compare fails the simulation if an in-memory record differs from the stored one. It usually encodes only the
// records that have changed, because encoding all of them costs far more than a step.
func (r *row[T]) compare(w *world, memory *T, ignoreDeferred func(memory, stored *T)) {
	if r == nil {
		w.failf("not stored: %s", gang.Encode(*memory))
	}
	raw := func(v *T) []byte { return unsafe.Slice((*byte)(unsafe.Pointer(v)), unsafe.Sizeof(*v)) }
	if w.steps%deepEvery != 0 && bytes.Equal(raw(memory), raw(&r.matched)) {
		return
	}
	r.matched = *memory
	want := *memory
	ignoreDeferred(&want, &r.value)
	if !bytes.Equal(gang.Encode(&want), gang.Encode(&r.value)) {
		w.failf("memory differs from the store\nmemory: %s\nstored: %s", gang.Encode(&want), gang.Encode(&r.value))
	}
}

// ignoreDeferredOfGang copies from stored to memory the fields that may wait for the record's next write, so that the
// comparison ignores them. A new leader finds the checkpoints in the blob store, and the other fields are only
// displayed.
func ignoreDeferredOfGang(memory, stored *gang.Record) {
	if !memory.State.Placed() {
		return
	}
	memory.Saved = stored.Saved
	memory.Rejected = stored.Rejected
	memory.Unlisted = stored.Unlisted
	memory.CheckpointError = stored.CheckpointError
	memory.CheckpointWarning = stored.CheckpointWarning
	memory.SaveSeconds = stored.SaveSeconds
	m := &memory.Times
	s := stored.Times
	m.Dispatched = s.Dispatched
	m.Allocated = s.Allocated
	m.Admitted = s.Admitted
	m.Ready = s.Ready
	m.Stepped = s.Stepped
}

// ignoreDeferredOfLane is like ignoreDeferredOfGang, for a lane. The lane's readiness may wait, because its keeper
// repeats that report to a new leader.
func ignoreDeferredOfLane(memory, stored *gang.Lane) {
	if memory.State == gang.LaneIdle && memory.Gang != "" && (stored.State == gang.LaneOpening || stored.State == gang.LaneBusy) {
		memory.State = stored.State
	}
	if stored.LostAfterMillis == 0 && stored.State == gang.LaneLost { // rebuilt after corruption
		memory.LostAfterMillis = 0
	}
	if stored.TemplateVersion == 0 { // the stored version is unknown, so a new leader does not reuse the lane
		memory.TemplateVersion = 0
	}
	memory.Utilization = stored.Utilization
}

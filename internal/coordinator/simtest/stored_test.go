package simtest

import (
	"bytes"
	"strings"
	"unsafe"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

// stored is what Consul holds once all batches of one term are committed.
type stored struct {
	gangs map[gang.ID]*row[gang.Record]
	specs map[gang.ID]*row[gang.Spec]
	lanes map[gang.LaneID]*row[gang.Lane]
}

// row is a stored record, and a shallow copy of the memory that last matched it.
type row[T any] struct{ value, matched T }

// newStored copies the records, because the core takes ownership of them.
func newStored(found msg.Restored) *stored {
	s := &stored{make(map[gang.ID]*row[gang.Record]), make(map[gang.ID]*row[gang.Spec]), make(map[gang.LaneID]*row[gang.Lane])}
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

func (s *stored) apply(c gang.Change) {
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

// deepEvery is how many steps may pass before a change behind a pointer or slice is noticed.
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

// compare encodes only what has changed, because encoding all records costs far more than a step.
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

// ignoreDeferredOfGang lists the fields that may wait for the record's next write. A new leader finds
// checkpoints in the blob store, and the rest is only displayed.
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

// ignoreDeferredOfLane does the same for a lane. A keeper reports its readiness to a new leader again.
func ignoreDeferredOfLane(memory, stored *gang.Lane) {
	if memory.State == gang.LaneIdle && memory.Gang != "" && (stored.State == gang.LaneOpening || stored.State == gang.LaneBusy) {
		memory.State = stored.State
	}
	if stored.LostAfterMillis == 0 && stored.State == gang.LaneLost { // rebuilt after corruption
		memory.LostAfterMillis = 0
	}
	if stored.TemplateVersion == 0 { // unknown, so a new leader does not reuse the lane
		memory.TemplateVersion = 0
	}
	memory.Utilization = stored.Utilization
}

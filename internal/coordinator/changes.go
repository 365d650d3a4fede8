package coordinator

import (
	"cmp"
	"slices"

	"github.com/gangd/gangd/internal/coordinator/writeset"
	"github.com/gangd/gangd/internal/gang"
)

// Kind implements writeset.Record.
func (*entry) Kind() writeset.Kind { return writeset.Gang }

// Changes implements writeset.Record.
func (g *entry) Changes() []gang.Change {
	switch g.storage {
	case storageDeleted:
		return []gang.Change{{Key: gang.RecordKey(g.rec.ID)}, {Key: gang.SpecKey(g.rec.ID)}}
	case storageRedacted:
		g.storage = storageWritten
		// If these fall into two transactions, the gang must have ended before it loses its secrets.
		return []gang.Change{{Key: gang.RecordKey(g.rec.ID), Value: gang.Encode(&g.rec)}, {Key: gang.SpecKey(g.rec.ID), Value: gang.Encode(g.spec)}}
	case storageNew:
		g.storage = storageWritten
		return g.creation()
	}
	return []gang.Change{{Key: gang.RecordKey(g.rec.ID), Value: gang.Encode(&g.rec)}}
}

// Kind implements writeset.Record.
func (*lane) Kind() writeset.Kind { return writeset.Lane }

// Changes implements writeset.Record.
func (l *lane) Changes() []gang.Change {
	change := gang.Change{Key: gang.LaneKey(l.rec.Node, l.rec.ID)}
	if l.tenure != tenureDeleted {
		change.Value = gang.Encode(&l.rec)
	}
	return []gang.Change{change}
}

// touch has a record written at the end of the step.
func (e *env) touch(r writeset.Record) { e.writes.Add(r) }

// cut ends a batch: what was touched so far is durable whole or not at all,
// if it fits a transaction.
func (e *env) cut() {
	records, batches := e.writes.TakeBatches()
	for _, r := range records {
		if g, is := r.(*entry); is {
			e.act(Changed{g.rec.ID})
		}
	}
	e.out.Batches = append(e.out.Batches, batches...)
}

// leaveRoom ends a batch to which so many records could not be added: what is written next
// lies in one. A record is up to two changes.
func (e *env) leaveRoom(records int) {
	if e.writes.Len()+records > gang.MaxBatch/2 {
		e.cut()
	}
}

// usual is as many records as most inputs and decisions touch.
const usual = 25

// flush turns what was touched into batches.
func (e *env) flush() {
	e.cut()
	// What needs no durability of its own still goes behind what was written.
	slices.SortStableFunc(e.out.Actions, func(a, b Action) int { return cmp.Compare(orderOf(a), orderOf(b)) })
}

// orderOf puts answers and news behind what is done.
func orderOf(a Action) int {
	switch a.(type) {
	case Answer, Changed:
		return 1
	}
	return 0
}

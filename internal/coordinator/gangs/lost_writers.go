package gangs

import (
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/policy"
)

// LostWriters returns the lost lanes of earlier attempts that may still write to a file server. The gang's restart
// waits for them.
func (g *Gang) LostWriters() []gang.LostWriter { return g.rec.LostWriters }

// LostWriterWait returns how long a gang's restart waits for a lost writer. The default is 0.
// The gangs that gangd submits itself never wait, because their state is in the blob store.
func (q *Queue) LostWriterWait(g *Gang) time.Duration {
	if !policy.Governs(g.spec) {
		return 0
	}
	return q.engine.Tier(g.Tier()).LostWriterWait
}

// HoldForLostWriter delays a gang's restart until the lost writer is confirmed to have stopped, the wait expires, or a
// user waives it.
func (q *Queue) HoldForLostWriter(g *Gang, writer gang.LostWriter) {
	q.setLostWriters(g, append(slices.Clip(g.rec.LostWriters), writer))
}

// ConfirmWriters ends the waits for those lost writers on a host that are not in live. live is the host's list of the
// lanes that still have processes or unflushed writes, and is empty after a reboot. A node's removal from Nomad
// confirms nothing, because Nomad also removes nodes that are merely unreachable.
func (q *Queue) ConfirmWriters(node string, uuids []string, live []gang.LaneID) {
	isOnHost := func(uuid string) bool { return slices.Contains(uuids, uuid) }
	for _, g := range q.AwaitingWriters() {
		q.dropWriters(g, func(w gang.LostWriter) bool {
			sameHost := node != "" && w.Node == node || slices.ContainsFunc(w.UUIDs, isOnHost)
			return sameHost && !slices.Contains(live, w.Lane)
		})
	}
}

// ExpireWriters ends the waits that have reached their tier's current limit, and those of gangs that have ended.
func (q *Queue) ExpireWriters() {
	for _, g := range q.AwaitingWriters() {
		if g.State().Terminal() {
			q.WaiveWriters(g)
			continue
		}
		limit := q.LostWriterWait(g)
		expired := func(w gang.LostWriter) bool { return w.Expired(q.step.Now(), limit) }
		if q.dropWriters(g, expired) {
			q.step.Log("stopped waiting for a lost writer", "gang", g.ID(), "lost_writer_wait", limit)
		}
	}
}

// WaiveWriters ends all of a gang's waits.
func (q *Queue) WaiveWriters(g *Gang) {
	q.dropWriters(g, func(gang.LostWriter) bool { return true })
}

// AwaitingWriters returns the gangs that have lost writers, sorted by ID.
func (q *Queue) AwaitingWriters() []*Gang {
	var waiting []*Gang
	for _, id := range step.SortedKeys(q.awaitingWriters) {
		waiting = append(waiting, q.awaitingWriters[id])
	}
	return waiting
}

// TrackWriters updates AwaitingWriters for a changed or restored gang.
func (q *Queue) TrackWriters(g *Gang) {
	if len(g.rec.LostWriters) == 0 {
		delete(q.awaitingWriters, g.ID())
		return
	}
	q.awaitingWriters[g.ID()] = g
}

// DescribeWriterWait describes what a gang with lost writers is waiting for, and how to end the wait.
func (q *Queue) DescribeWriterWait(g *Gang) ganginfo.Condition {
	writer := g.rec.LostWriters[len(g.rec.LostWriters)-1] // the newest writer expires last
	limit := "without a time limit"
	if wait := q.LostWriterWait(g); wait != gang.UnlimitedWait {
		limit = "until " + time.UnixMilli(writer.Since).Add(wait).UTC().Format(time.DateTime) + " UTC at the latest"
	}
	return ganginfo.Condition{
		Where:   "gang " + string(g.ID()),
		Problem: fmt.Sprintf("waiting for node %s to flush the last attempt's writes or to reboot, %s (lost_writer_wait)", writer.NodeName, limit),
		Remedy:  fmt.Sprintf("if the node is powered off, run `gangd release -force %s`", g.ID()),
	}
}

// WriterConditions lists the queued gangs that wait for a lost writer.
func (q *Queue) WriterConditions() []ganginfo.Condition {
	var conditions []ganginfo.Condition
	for _, g := range q.AwaitingWriters() {
		if g.State() == gang.Queued {
			conditions = append(conditions, q.DescribeWriterWait(g))
		}
	}
	return conditions
}

// dropWriters removes the matching writers, and reports whether there were any.
func (q *Queue) dropWriters(g *Gang, match func(gang.LostWriter) bool) bool {
	var remaining []gang.LostWriter
	for _, w := range g.rec.LostWriters {
		if !match(w) {
			remaining = append(remaining, w)
		}
	}
	if len(remaining) == len(g.rec.LostWriters) {
		return false
	}
	q.setLostWriters(g, remaining)
	return true
}

func (q *Queue) setLostWriters(g *Gang, writers []gang.LostWriter) {
	q.gangs.edit(g).LostWriters = writers
	q.TrackWriters(g)
	q.step.Notify(g.ID())
	if g.inEngine {
		q.ReportHeld(g)
	}
}

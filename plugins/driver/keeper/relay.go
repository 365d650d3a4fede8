package keeper

import (
	"maps"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// stepInterval is the approximate minimum time between step reports to gangd.
const stepInterval = 100 * time.Millisecond

// stepBatchDelay is how long one rank's step waits for the same step of the other ranks. The ranks finish a step
// together, so their steps can be sent in one report.
const stepBatchDelay = 5 * time.Millisecond

// maxPastSteps limits the steps in a report besides the newest. Beyond the limit, the oldest are dropped.
const maxPastSteps = 256

// relay passes reports on to gangd. It batches steps that arrive faster than stepInterval instead of dropping them,
// because gangd compares each step with the same step of the other ranks.
type relay struct {
	put   func(*linkpb.KeeperReport)
	ranks map[uint32]*rankSteps
	// From steadyAt on, the current run reports steps at most every steadyInterval.
	steadyAt       time.Time
	steadyInterval time.Duration
}

// rankSteps holds the unsent steps of one rank.
type rankSteps struct {
	sentAt    time.Time
	arrivedAt time.Time // when the oldest unsent step arrived
	pending   *linkpb.KeeperReport
	// held is true if the pending report is held back until a later step ends. The leader derives the step time from
	// the arrival times of reports, so a report should be sent at the end of a step and not by a timer.
	held bool
}

func newRelay(put func(*linkpb.KeeperReport)) *relay {
	return &relay{put: put, ranks: make(map[uint32]*rankSteps)}
}

// startRun sets the reporting intervals for a new run.
func (r *relay) startRun(now time.Time, run *linkpb.Run) {
	r.steadyAt = now.Add(gang.SteadyAfter)
	r.steadyInterval = time.Duration(run.GetStepReportMillis()) * time.Millisecond
}

// send passes a report on, either immediately or when it is due.
func (r *relay) send(now time.Time, report *linkpb.KeeperReport) {
	step := report.GetStep()
	if step == nil {
		r.flush(now, true)
		r.put(report)
		if report.GetEnded() != nil {
			clear(r.ranks) // the next gang may have other rank numbers
		}
		return
	}
	rank := r.ranks[step.GetRank()]
	if rank == nil {
		rank = &rankSteps{}
		r.ranks[step.GetRank()] = rank
	}
	if rank.pending != nil {
		step.Past = pastSteps(rank.pending.GetStep())
	}
	if rank.pending == nil || rank.held {
		rank.arrivedAt = now
	}
	rank.pending = report
	rank.held = !now.Before(r.steadyAt) && now.Sub(rank.sentAt) < r.steadyInterval && len(step.Past) < maxPastSteps/2
	r.flush(now, false)
}

// pastSteps returns all steps of a report that is being merged into the next one.
func pastSteps(s *linkpb.Step) []*linkpb.PastStep {
	all := append(s.GetPast(), &linkpb.PastStep{I: s.GetI(), Millis: s.GetMillis(), Crc: s.GetCrc(), Finite: s.GetFinite()})
	return all[max(0, len(all)-maxPastSteps):]
}

// flush sends the pending steps of all ranks if any of them is due, or if all is true.
func (r *relay) flush(now time.Time, all bool) {
	if due := r.due(); !all && (due.IsZero() || now.Before(due)) {
		return
	}
	var report *linkpb.KeeperReport
	for _, number := range slices.Sorted(maps.Keys(r.ranks)) {
		rank := r.ranks[number]
		switch {
		case rank.pending == nil:
			continue
		case report == nil:
			report = rank.pending
		default:
			s := rank.pending.GetStep()
			report.GetStep().Others = append(report.GetStep().Others, &linkpb.RankStep{
				Rank: s.GetRank(), I: s.GetI(), Millis: s.GetMillis(), Crc: s.GetCrc(), Finite: s.GetFinite(), Past: s.GetPast()})
		}
		*rank = rankSteps{sentAt: now}
	}
	if report != nil {
		r.put(report)
	}
}

// due returns when flush next has something to send, or the zero time if nothing is pending.
func (r *relay) due() time.Time {
	due := r.dueIgnoringHeld()
	for _, rank := range r.ranks {
		// A held step needs a deadline, in case no later step arrives.
		if at := rank.sentAt.Add(2 * r.steadyInterval); rank.held && (due.IsZero() || at.Before(due)) {
			due = at
		}
	}
	return due
}

// dueIgnoringHeld returns when the pending reports that are not held back are due, or the zero time if there are none.
func (r *relay) dueIgnoringHeld() time.Time {
	var due, arrived time.Time
	awaitsRanks := false
	for _, rank := range r.ranks {
		if rank.pending == nil || rank.held {
			awaitsRanks = true
			continue
		}
		if at := rank.sentAt.Add(stepInterval); due.IsZero() || at.Before(due) {
			due = at
		}
		if arrived.IsZero() || rank.arrivedAt.Before(arrived) {
			arrived = rank.arrivedAt
		}
	}
	if at := arrived.Add(stepBatchDelay); awaitsRanks && !due.IsZero() && at.After(due) {
		return at
	}
	return due
}

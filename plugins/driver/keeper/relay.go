package keeper

import (
	"maps"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// stepInterval is about how often gangd hears of steps, if they are faster.
const stepInterval = 100 * time.Millisecond

// abreast is how long the step of one rank waits for those of the others, which end it together:
// what they tell is one report then.
const abreast = 5 * time.Millisecond

// maxPast bounds the steps that a report has beside the newest: of too many the
// oldest are left out.
const maxPast = 256

// relay passes reports on to gangd. Steps that come faster than stepInterval are
// sent together: gangd compares each of them with those of the other ranks.
type relay struct {
	put   func(*linkpb.KeeperReport)
	ranks map[uint32]*rankSteps
	// From steadyAt on, the current run reports steps at most every steadyInterval.
	steadyAt       time.Time
	steadyInterval time.Duration
}

type rankSteps struct {
	sent    time.Time
	came    time.Time // the oldest step that was not sent
	pending *linkpb.KeeperReport
	// held: pending waits for a later step. The leader derives the step time from
	// when reports arrive, so they should leave when a step ends.
	held bool
}

func newRelay(put func(*linkpb.KeeperReport)) *relay {
	return &relay{put: put, ranks: make(map[uint32]*rankSteps)}
}

// begin starts a run.
func (r *relay) begin(now time.Time, run *linkpb.Run) {
	r.steadyAt = now.Add(gang.SteadyAfter)
	r.steadyInterval = time.Duration(run.GetStepReportMillis()) * time.Millisecond
}

// send passes a report on, now or when it is due.
func (r *relay) send(now time.Time, report *linkpb.KeeperReport) {
	step := report.GetStep()
	if step == nil {
		r.flush(now, true)
		r.put(report)
		if report.GetEnded() != nil {
			clear(r.ranks) // those of the next gang may have other numbers
		}
		return
	}
	rank := r.ranks[step.GetRank()]
	if rank == nil {
		rank = &rankSteps{}
		r.ranks[step.GetRank()] = rank
	}
	if rank.pending != nil {
		step.Past = past(rank.pending.GetStep())
	}
	if rank.pending == nil || rank.held {
		rank.came = now
	}
	rank.pending = report
	rank.held = !now.Before(r.steadyAt) && now.Sub(rank.sent) < r.steadyInterval && len(step.Past) < maxPast/2
	r.flush(now, false)
}

// past are the steps of a report that gives way to the next.
func past(s *linkpb.Step) []*linkpb.PastStep {
	all := append(s.GetPast(), &linkpb.PastStep{I: s.GetI(), Millis: s.GetMillis(), Crc: s.GetCrc(), Finite: s.GetFinite()})
	return all[max(0, len(all)-maxPast):]
}

// flush sends the steps of all ranks once those of one are due, or all is asked for.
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
		*rank = rankSteps{sent: now}
	}
	if report != nil {
		r.put(report)
	}
}

// due is when flush has something to send; zero for never.
func (r *relay) due() time.Time {
	due := r.dueUnheld()
	for _, rank := range r.ranks {
		// No further step may come.
		if at := rank.sent.Add(2 * r.steadyInterval); rank.held && (due.IsZero() || at.Before(due)) {
			due = at
		}
	}
	return due
}

func (r *relay) dueUnheld() time.Time {
	var due, came time.Time
	missing := false
	for _, rank := range r.ranks {
		if rank.pending == nil || rank.held {
			missing = true
			continue
		}
		if at := rank.sent.Add(stepInterval); due.IsZero() || at.Before(due) {
			due = at
		}
		if came.IsZero() || rank.came.Before(came) {
			came = rank.came
		}
	}
	if at := came.Add(abreast); missing && !due.IsZero() && at.After(due) {
		return at
	}
	return due
}

package forecast

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/scheduler"
)

const (
	// maxDecisions limits the length of a simulation, regardless of its time limit.
	maxDecisions = 20_000
	// arrivalHorizon is how long recent traffic is assumed to continue.
	arrivalHorizon = time.Hour
	// ignoredArrivals is the number of projected arrivals that the simulation skips before it submits any. A few
	// gangs are noise rather than steady traffic, and simulating them makes short waits less accurate
	// (sim.BenchmarkForecastAccuracy).
	ignoredArrivals = 16
)

// Times is the prediction for one attempt. Start and End are zero if it cannot start.
type Times struct {
	Attempt int
	// Start is when the attempt is placed. End assumes that it is not preempted.
	Start, End time.Time
	// Startup is the time from Start to its first step, such as a model load.
	Startup time.Duration
}

// Result is the forecast for a queue. It is immutable. A nil Result is an empty forecast.
type Result struct {
	at    time.Time
	gangs map[gang.ID]Times
	// waits holds each tier's predicted waits, in queue order.
	waits map[string][]wait
	// Simulated counts the gangs whose start the simulation reached, and Extrapolated those whose start was extrapolated.
	Simulated, Extrapolated int
	// Projected counts the future arrivals that were simulated.
	Projected int
}

type wait struct {
	id       gang.ID
	position int
	length   time.Duration
}

// Of returns the prediction for a gang, and false if the forecast does not cover this attempt.
func (r *Result) Of(id gang.ID, attempt int) (Times, bool) {
	if r == nil || r.gangs[id].Attempt != attempt {
		return Times{}, false
	}
	return r.gangs[id], true
}

// Moved lists at most limit gangs whose predicted start is new or has moved since an earlier forecast. A start has
// moved if it differs by more than 10 s and by more than a quarter of the wait.
func (r *Result) Moved(earlier *Result, limit int) (ids []gang.ID) {
	if r == nil {
		return nil
	}
	for _, tier := range slices.Sorted(maps.Keys(r.waits)) {
		for _, w := range r.waits[tier] {
			current := r.gangs[w.id]
			before, _ := earlier.Of(w.id, current.Attempt)
			if len(ids) < limit && current.Start.Sub(before.Start).Abs() > max(10*time.Second, w.length/4) {
				ids = append(ids, w.id)
			}
		}
	}
	return ids
}

// Provisional guesses the wait of a gang that the forecast does not cover, or returns 0. It uses
// the gang's reservation or earliest preemption, or else the forecast for its queue position.
func (r *Result) Provisional(tier string, position int, reason ganginfo.WaitReason) time.Duration {
	if millis := cmp.Or(reason.PreemptsInMillis, min(reason.Blocker.ForMillis, reason.StartsInMillis), reason.StartsInMillis); millis > 0 {
		return time.Duration(millis) * time.Millisecond
	}
	if r == nil || len(r.waits[tier]) == 0 || !predictable(reason) {
		return 0
	}
	waits := r.waits[tier]
	i, _ := slices.BinarySearchFunc(waits, position, func(w wait, position int) int { return cmp.Compare(w.position, position) })
	return waits[min(i, len(waits)-1)].length
}

// Startable reports whether a gang with this wait reason can start without outside action, such as a release by its
// user or a node's recovery.
func Startable(r ganginfo.WaitReason) bool {
	return r.Code != client.WaitHeld && r.Code != client.WaitConstraint && !strings.Contains(r.Detail, scheduler.AwaitsRecovery)
}

// predictable reports whether the length of a wait follows from the queue position.
func predictable(r ganginfo.WaitReason) bool {
	return Startable(r) && (r.StartsInMillis > 0 || r.Code != client.WaitGPUModel && r.Code != client.WaitMaintenance && r.Code != client.WaitReservedNodes && r.Code != client.WaitUploading)
}

// Traffic describes the gangs that are expected to join the queue after the snapshot.
type Traffic struct {
	// Retries are the gangs that back off until their NotBefore. They get a prediction too.
	Retries []scheduler.Gang
	// Recent holds the recent arrivals, which are assumed to repeat.
	Recent Arrivals
}

// Queue predicts the start of every queued gang. It simulates until all have started or expired
// returns true, and extrapolates the rest.
func Queue(from State, traffic Traffic, expired func() bool) (*Result, error) {
	s, err := newSimulation(from)
	if err != nil {
		return nil, err
	}
	q := &queueForecast{
		simulation: s, recent: traffic.Recent.recurrent(from.Now), unstarted: make(map[gang.ID]bool, len(s.queued)),
		result: &Result{at: from.Now, gangs: make(map[gang.ID]Times, len(s.queued)), waits: make(map[string][]wait)},
	}
	q.collectPending(from.Snapshot, traffic.Retries)
	s.engine.OmitWaits()
	complete, err := q.simulate(expired)
	if err != nil {
		return nil, err
	}
	if !complete {
		q.extrapolate(from.Rules)
	}
	for _, p := range q.pending {
		if start := q.result.gangs[p.ID].Start; !start.IsZero() {
			q.result.waits[p.Spec.Tier] = append(q.result.waits[p.Spec.Tier], wait{p.ID, p.position, start.Sub(from.Now)})
		}
	}
	return q.result, nil
}

type queueForecast struct {
	*simulation
	result *Result
	// pending are the gangs to predict, in queue order.
	pending   []pending
	unstarted map[gang.ID]bool
	recent    []arrival
	lastSeq   uint64
}

type pending struct {
	*scheduler.Gang
	position int
	// remaining is the gang's remaining run time at the preferred size.
	remaining   time.Duration
	predictable bool
}

// collectPending finds the gangs to predict. Held gangs are left out of the result, so that they get a provisional
// start as soon as they are released.
func (q *queueForecast) collectPending(snapshot scheduler.Snapshot, retries []scheduler.Gang) {
	reasons := q.engine.Explainer(q.now)
	for i := range snapshot.Waiting {
		waiter := &snapshot.Waiting[i]
		q.lastSeq = max(q.lastSeq, waiter.Gang.Seq)
		if reason, position, _ := reasons.Reason(waiter.Gang.ID); Startable(reason) {
			q.pending = append(q.pending, pending{&waiter.Gang, position, waiter.Estimate - waiter.Gang.Done, predictable(reason)})
		}
	}
	slices.SortFunc(q.pending, func(a, b pending) int { return cmp.Compare(a.position, b.position) })
	for i, g := range retries {
		if q.submit(g) == nil && !g.Held {
			q.pending = append(q.pending, pending{&retries[i], len(snapshot.Waiting) + 1, g.Remaining(), true})
		}
	}
	for _, r := range snapshot.Runs {
		q.lastSeq = max(q.lastSeq, r.Seq)
	}
	for _, p := range q.pending {
		q.unstarted[p.ID] = true
		q.result.gangs[p.ID] = Times{Attempt: p.Attempt}
	}
}

// simulate runs the simulation and reports whether it completed. If so, any gang that has not started never will.
func (q *queueForecast) simulate(expired func() bool) (complete bool, err error) {
	decisions, err := q.firstDecision()
	for n := 0; err == nil; n++ {
		q.record(decisions)
		at, ok := q.next()
		if a, arrives := q.nextArrival(); arrives && (!ok || a.at.Before(at)) {
			at = a.at
			ok = true
		}
		if len(q.unstarted) == 0 || !ok || at.Sub(q.result.at) > horizon {
			return true, nil
		}
		if n == maxDecisions || expired() {
			break
		}
		_, err = q.advance(at)
		if err == nil {
			q.submitArrivals()
			decisions, err = q.decide()
		}
	}
	return false, err
}

func (q *queueForecast) record(decisions []scheduler.Decision) {
	for _, d := range decisions {
		if start, ok := d.(scheduler.Start); ok && q.unstarted[start.ID] {
			delete(q.unstarted, start.ID)
			q.result.gangs[start.ID] = Times{start.Attempt, q.now, q.runs[start.ID].end, max(0, q.engine.FirstStep(start.ID).Sub(q.now))}
			q.result.Simulated++
		}
	}
}

// nextArrival repeats the recent arrivals, period after period.
func (q *queueForecast) nextArrival() (arrival, bool) {
	if len(q.recent) == 0 {
		return arrival{}, false
	}
	n := ignoredArrivals + q.result.Projected
	a := q.recent[n%len(q.recent)]
	a.at = a.at.Add(period * time.Duration(1+n/len(q.recent)))
	return a, a.at.Sub(q.result.at) <= arrivalHorizon
}

func (q *queueForecast) submitArrivals() {
	for a, ok := q.nextArrival(); ok && !a.at.After(q.now); a, ok = q.nextArrival() {
		q.result.Projected++
		a.gang.ID = gang.ID("forecast/" + strconv.Itoa(q.result.Projected))
		a.gang.Seq = q.lastSeq + uint64(q.result.Projected)
		_ = q.submit(a.gang) // A real submission would be refused too.
	}
}

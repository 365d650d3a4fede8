// Package forecast predicts when gangs start, by running a copy of the scheduler into the future.
//
// Every simulated gang succeeds after the run time that the engine first expects of it. The engine decides
// preemptions, protection and model loads, so this package duplicates none of its rules. Plan predicts a submission
// that has not been made, and Queue predicts every queued gang. Neither reads a clock: the caller limits their CPU
// time with a function that reports when the time is used up.
package forecast

import (
	"container/heap"
	"errors"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// horizon limits the simulated time. It ends a simulation in which only timers fire.
const horizon = 365 * 24 * time.Hour

// resolution thins out periodic timers: they fire at most once in each 1/resolution of the time simulated so far. A
// quiet week then takes under 200 decisions instead of 2,000. In exchange, a reclaim is predicted up to 3 % late.
const resolution = 32

// State is the scheduler state from which a forecast starts.
type State struct {
	Rules    scheduler.Config
	Snapshot scheduler.Snapshot
	// Now is not before the snapshot's last event.
	Now time.Time
}

// simulation stands in for the coordinator: it ends the engine's runs and obeys its stops.
type simulation struct {
	engine     *scheduler.Engine
	began, now time.Time
	// queued holds every gang in the engine's queue. runs holds the newest attempt of each placed gang.
	queued map[gang.ID]*scheduler.Gang
	runs   map[gang.ID]*run
	ends   runHeap
	// work is the total run time of each gang that has run. The simulation fixes it, because the engine's estimate
	// grows with a gang's age. A gang that is preempted repeatedly would otherwise never end.
	work map[gang.ID]time.Duration
	// uploads holds the checkpoint uploads of queued gangs, sorted by end.
	uploads []upload
}

// run is an attempt that holds GPUs.
type run struct {
	gang  scheduler.Gang
	place gang.Placement
	end   time.Time
	// stop is nil unless the attempt is stopping. saved is the run time that survives the stop.
	stop  *scheduler.Stop
	saved time.Duration
	// saveCost is the save time that the attempt last reported.
	saveCost time.Duration
	index    int // the position in simulation.ends
}

func newSimulation(from State) (*simulation, error) {
	if from.Rules.ConfirmsStarts {
		from.Snapshot.Runs = withoutMissedCheckpoints(from.Snapshot.Runs, from.Now)
	}
	from.Rules.ConfirmsStarts = false // In a simulation, starts and periodic checkpoints happen as expected.
	engine, err := scheduler.Restore(from.Rules, from.Snapshot)
	if err != nil {
		return nil, err
	}
	engine.OmitPreloads() // A load in progress is still priced by its remaining time.
	s := &simulation{
		engine: engine, began: from.Now, now: from.Now, work: make(map[gang.ID]time.Duration, len(from.Snapshot.Runs)),
		queued: make(map[gang.ID]*scheduler.Gang, len(from.Snapshot.Waiting)), runs: make(map[gang.ID]*run, len(from.Snapshot.Runs)),
	}
	for i := range from.Snapshot.Waiting {
		g := &from.Snapshot.Waiting[i].Gang
		s.queued[g.ID] = g
		s.expectUpload(g, g.Submitted)
	}
	for _, state := range from.Snapshot.Runs {
		g := scheduler.Gang{ID: state.ID, Seq: state.Seq, Attempt: state.Attempt, Spec: state.Spec, Within: state.Size.Within, Done: state.Saved}
		g.UploadTime = state.UploadTime
		r := &run{gang: g, place: state.Place, end: state.End, stop: state.Stop, saveCost: state.SaveCost}
		if s.queued[g.ID] == nil && state.Newest {
			s.work[g.ID] = state.Estimate
		}
		if r.stop != nil {
			r.saved = s.savedBy(r)
		}
		s.add(r)
	}
	return s, nil
}

// withoutMissedCheckpoints returns the runs with periodic checkpoints turned off for each run that has missed its
// first two. The forecast would otherwise keep predicting a reclaim that does not happen.
func withoutMissedCheckpoints(runs []scheduler.RunState, now time.Time) []scheduler.RunState {
	runs = slices.Clone(runs)
	for i, r := range runs {
		if c := r.Spec.Checkpoint; c != nil && !r.TellsSaves && now.Sub(r.Ready) > 2*c.Every+c.Cost {
			runs[i].Spec = new(*r.Spec)
			runs[i].Spec.Checkpoint = new(*c)
			runs[i].Spec.Checkpoint.Every = 0
		}
	}
	return runs
}

func (s *simulation) add(r *run) {
	heap.Push(&s.ends, r)
	if other := s.runs[r.gang.ID]; other == nil || other.gang.Attempt < r.gang.Attempt {
		s.runs[r.gang.ID] = r
	}
}

// next returns when a run or an upload ends, or a timer of the engine fires.
func (s *simulation) next() (time.Time, bool) {
	at, ok := s.engine.NextCoarse(s.now.Sub(s.began) / resolution)
	if len(s.uploads) > 0 && (!ok || s.uploads[0].end.Before(at)) {
		at = s.uploads[0].end
		ok = true
	}
	if len(s.ends) > 0 && (!ok || s.ends[0].end.Before(at)) {
		return s.ends[0].end, true
	}
	return at, ok
}

// submit queues a gang for the next decision.
func (s *simulation) submit(g scheduler.Gang) error {
	err := s.engine.Ingest(scheduler.Submit{Gang: g}, s.now)
	if err == nil {
		s.queued[g.ID] = &g
		s.expectUpload(&g, s.now)
	}
	return err
}

// advance moves the clock to the given time, ends the runs that are due, and requeues the runs that the engine has
// stopped. It returns the gangs that have finished.
func (s *simulation) advance(to time.Time) (finished []gang.ID, err error) {
	if to.After(s.now) {
		s.now = to
	}
	err = s.finishUploads()
	for len(s.ends) > 0 && !s.ends[0].end.After(s.now) {
		r := heap.Pop(&s.ends).(*run)
		g := r.gang
		for member := range r.place {
			release := scheduler.Release{Seat: scheduler.Seat{ID: g.ID, Attempt: g.Attempt, Member: member}}
			// Ignore ErrUnknown, because a member may have finished early.
			if refused := s.engine.Ingest(release, s.now); !errors.Is(refused, scheduler.ErrUnknown) {
				err = errors.Join(err, refused)
			}
		}
		if s.runs[g.ID] != r {
			continue
		}
		delete(s.runs, g.ID)
		switch {
		case s.queued[g.ID] != nil: // The gang was requeued before its GPUs were free.
		case r.stop != nil && r.stop.Cause != "":
			g.Attempt++
			g.Done = r.saved
			g.Accepted = true
			g.Lost = 0 // The engine tracks lost work itself.
			g.Home, g.Upload = r.checkpoint()
			err = errors.Join(err, s.submit(g))
		default:
			finished = append(finished, g.ID)
		}
	}
	return finished, err
}

// decide runs the engine on everything since its last decision.
func (s *simulation) decide() ([]scheduler.Decision, error) {
	decisions, err := s.engine.Apply(scheduler.Tick{}, s.now)
	for _, d := range decisions {
		switch d := d.(type) {
		case scheduler.Start:
			r := &run{gang: *s.queued[d.ID], place: d.Placement}
			delete(s.queued, d.ID)
			s.add(r)
			s.scheduleEnd(r)
		case scheduler.Stop:
			s.stop(s.runs[d.ID], d)
		case scheduler.CallOff:
			s.runs[d.ID].stop = nil
			s.scheduleEnd(s.runs[d.ID])
		}
	}
	return decisions, err
}

// firstDecision makes the simulation's first decision. A run that is past its estimate has not ended, so it gets the
// engine's new estimate.
func (s *simulation) firstDecision() ([]scheduler.Decision, error) {
	decisions, err := s.decide()
	for _, r := range s.ends {
		if _, end, _ := s.engine.ExpectedTimes(r.gang.ID, s.now); r.stop == nil && !end.IsZero() {
			r.end = end
			s.work[r.gang.ID] = s.engine.ProgressAt(r.gang.ID, end)
		}
	}
	heap.Init(&s.ends)
	return decisions, err
}

// scheduleEnd sets the end of a run that starts or continues, unless the same decision stops it.
func (s *simulation) scheduleEnd(r *run) {
	id := r.gang.ID
	_, r.end, _ = s.engine.ExpectedTimes(id, s.now)
	from := latest(s.now, s.engine.FirstStep(id))
	done := s.engine.ProgressAt(id, from)
	expected := s.engine.ProgressAt(id, r.end)
	if min(s.work[id], expected) > done {
		r.end = from.Add(scale(r.end.Sub(from), float64(s.work[id]-done)/float64(expected-done)))
	} else {
		s.work[id] = expected
	}
	heap.Fix(&s.ends, r.index)
}

func (s *simulation) stop(r *run, order scheduler.Stop) {
	r.stop = &order
	r.end = s.now
	r.saved = s.savedBy(r)
	if c := r.gang.Spec.Checkpoint; c != nil && order.Mode == scheduler.Graceful {
		r.end = s.now.Add(max(c.Cost, r.saveCost))
		if order.Cause.Evacuates() {
			r.end = r.end.Add(r.gang.UploadTime)
		}
	}
	heap.Fix(&s.ends, r.index)
}

// savedBy returns the run time covered by the last checkpoint of an attempt that stops now.
func (s *simulation) savedBy(r *run) time.Duration {
	c := r.gang.Spec.Checkpoint
	done := s.engine.ProgressAt(r.gang.ID, s.now)
	switch {
	case c != nil && r.stop.Mode == scheduler.Graceful:
		return done
	case c != nil && c.Every > 0:
		return max(r.gang.Done, done-done%c.Every)
	}
	return r.gang.Done
}

// runHeap orders runs by their end.
type runHeap []*run

func (h runHeap) Len() int           { return len(h) }
func (h runHeap) Less(i, j int) bool { return h[i].end.Before(h[j].end) }

func (h runHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index = i
	h[j].index = j
}

func (h *runHeap) Push(x any) {
	r := x.(*run)
	r.index = len(*h)
	*h = append(*h, r)
}

func (h *runHeap) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}

package scheduler

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// forecastHorizon ends a forecast in which nothing but timers happens.
const forecastHorizon = 365 * 24 * time.Hour

// Candidate is a gang whose start is to be predicted.
type Candidate struct {
	Gang Gang
	// After lists the gangs and arrays that must finish first.
	After []gang.ID
	// MaxParallel limits the elements of its array that are scheduled at once; 0 is unlimited.
	MaxParallel int
	// Result receives the prediction.
	Result *gang.PlannedGang
}

// Forecast plays an engine into the future, in which every gang succeeds after its estimate and
// only the candidates arrive. It consumes the engine, so give it a restored copy.
type Forecast struct {
	e *Engine
	// arrays maps unfinished gangs to their array, if any. unfinished counts them by either ID.
	arrays             map[gang.ID]gang.ID
	unfinished, active map[gang.ID]int
	blocked            []Candidate
	unstarted          map[gang.ID]*gang.PlannedGang
}

// NewForecast prepares a forecast. arrays has a key for each candidate and for each unfinished
// gang that one depends on. The value is the gang's array, or empty.
func NewForecast(e *Engine, candidates []Candidate, arrays map[gang.ID]gang.ID) *Forecast {
	f := &Forecast{
		e: e, arrays: arrays, blocked: slices.Clone(candidates),
		unfinished: make(map[gang.ID]int), active: make(map[gang.ID]int), unstarted: make(map[gang.ID]*gang.PlannedGang),
	}
	for id, array := range arrays {
		f.unfinished[id]++
		f.unfinished[array]++
	}
	for _, c := range candidates {
		f.unstarted[c.Gang.ID] = c.Result
	}
	return f
}

// Run continues until all candidates have started or nothing more happens. If expired ends it
// earlier, it returns the time that it has reached, and falls back on reservations.
func (f *Forecast) Run(now time.Time, expired func() bool) (cutOff time.Time, err error) {
	if err = f.step(now, nil); err != nil {
		return cutOff, err
	}
	f.explain()
	for len(f.unstarted) > 0 && err == nil {
		at, ok := f.next()
		if !ok || at.Sub(now) > forecastHorizon {
			break
		}
		if expired() {
			f.useReservations()
			return f.e.now, nil
		}
		err = f.step(at, f.endRuns(at))
	}
	return cutOff, err
}

func (f *Forecast) next() (time.Time, bool) {
	at, ok := f.e.Next()
	if ends := f.e.ends; len(ends) > 0 && (!ok || ends[0].end.Before(at)) {
		return ends[0].end, true
	}
	return at, ok
}

func (f *Forecast) step(now time.Time, events Together) error {
	f.blocked = slices.DeleteFunc(f.blocked, func(c Candidate) bool {
		if code, _ := f.obstacle(c); code != "" {
			return false
		}
		f.active[f.arrays[c.Gang.ID]]++
		events = append(events, Submit{Gang: c.Gang})
		return true
	})
	decisions, err := f.e.Apply(events, now)
	for _, d := range decisions {
		switch d := d.(type) {
		case Start:
			f.started(d)
		case Stop:
			f.stopped(d)
		case CallOff:
			for _, p := range f.unstarted {
				p.Victims = slices.DeleteFunc(p.Victims, func(v gang.Victim) bool { return v.ID == d.ID })
			}
		}
	}
	return err
}

func (f *Forecast) obstacle(c Candidate) (gang.Code, string) {
	switch {
	case slices.ContainsFunc(c.After, func(id gang.ID) bool { return f.unfinished[id] > 0 }):
		return gang.CodeDependency, "waiting for its dependencies"
	case c.MaxParallel > 0 && f.active[f.arrays[c.Gang.ID]] >= c.MaxParallel:
		return gang.CodeArrayLimit, "waiting for earlier elements of its array"
	}
	return "", ""
}

func (f *Forecast) explain() {
	reasons := f.e.Explainer(f.e.now)
	for id, p := range f.unstarted {
		reason, position, _ := reasons.Reason(id)
		p.Code, p.Reason, p.Position = reason.Code, reason.Detail, position
	}
	for _, c := range f.blocked {
		c.Result.Code, c.Result.Reason = f.obstacle(c)
	}
}

func (f *Forecast) started(d Start) {
	p := f.unstarted[d.ID]
	if p == nil {
		return
	}
	delete(f.unstarted, d.ID)
	p.GPUs, p.Warm = d.GPUs, d.Warm
	p.Starts, p.Ends = gang.Millis(f.e.now), gang.Millis(f.e.runs[d.ID].expectedEnd())
	for i, m := range d.Placement {
		name := cmp.Or(f.e.cluster.Node(m.Node).Name, m.Node)
		p.Members = append(p.Members, gang.MemberStatus{Member: i, Node: m.Node, NodeName: name, GPUs: m.GPUs})
	}
}

func (f *Forecast) stopped(d Stop) {
	if p, r := f.unstarted[d.For], f.e.runs[d.ID]; p != nil && r != nil {
		p.Victims = append(p.Victims, gang.Victim{
			ID: d.ID, Tenant: r.spec.Tenant, Tier: r.spec.Tier, GPUs: r.place.GPUs(), ShrinksTo: d.To, Mode: string(d.Mode), At: gang.Millis(f.e.now),
		})
	}
}

func (f *Forecast) useReservations() {
	for id, p := range f.unstarted {
		if starts, _, _ := f.e.Expect(id, f.e.now); !starts.IsZero() {
			p.Starts = gang.Millis(starts)
		}
	}
}

// endRuns releases the runs that are due, and requeues those that the engine has stopped.
func (f *Forecast) endRuns(now time.Time) (events Together) {
	for _, r := range f.e.ends {
		if r.end.After(now) {
			continue
		}
		for member, s := range r.seats {
			if s != nil {
				events = append(events, Release{Seat{r.id, r.attempt, member}})
			}
		}
		switch array, tracked := f.arrays[r.id]; {
		case f.e.runs[r.id] != r || f.e.Waits(r.id): // a later attempt has taken over
		case r.stop != nil && r.stop.Cause != "":
			events = append(events, Submit{Gang: r.nextAttempt(now)})
		case tracked:
			f.unfinished[r.id]--
			f.unfinished[array]--
			f.active[array]--
		}
	}
	return events
}

// nextAttempt is the gang as it would be requeued after the ordered stop.
func (r *run) nextAttempt(now time.Time) Gang {
	g := Gang{ID: r.id, Seq: r.seq, Attempt: r.attempt + 1, Spec: r.spec, Accepted: true, Within: r.size.Within.Names(), Done: r.saved}
	if c := r.spec.Checkpoint; c != nil && r.stop.Mode == Graceful {
		g.Done = r.progress(now.Add(-c.Cost))
	}
	return g
}

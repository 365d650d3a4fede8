package video

import (
	"cmp"
	"math"
	"sort"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// WaitQuery computes the queue positions and expected times of some videos, in two steps. The StateMachine fills in
// what it knows. The caller then sends Inquiry to the scheduler, and passes the response to Waits.
//
// Invariant: a WaitQuery shares no mutable state with the StateMachine, so another goroutine can use it.
type Survey struct {
	Inquiry  gang.Inquiry
	subjects []subject
	backlogs map[string]*backlog // by tenant
	classes  map[class]int       // index in Inquiry.Specs
}

// queueClass groups the videos whose gangs the scheduler would treat alike.
type class struct {
	tenant, tier, model, weights string
	gpus, deadlineSeconds        int
	runMillis                    int64
}

// queriedVideo is one video in a WaitQuery. The zero value yields an empty Wait.
type subject struct {
	gang    gang.ID
	state   State
	started bool
	// blocked is set if the classifier is unavailable.
	blocked bool
	// expiry and runMillis are copied from the record. fastest is the shortest possible run time.
	expiry, runMillis   int64
	fastest, validation time.Duration

	// The remaining fields are set if the video has no gang. ahead counts the videos before it in the backlog.
	backlog     *backlog
	ahead, spec int
	cause       Cause
}

func newSurvey() *Survey {
	return &Survey{backlogs: make(map[string]*backlog), classes: make(map[class]int)}
}

// WaitQuery prepares a query for the waits of the given videos.
func (d *Desk) Survey(ids []ID, forecast ValidationForecast) *Survey {
	s := newSurvey()
	for _, id := range ids {
		v := d.videos[id]
		if v == nil || !v.rec.Awaited() {
			s.subjects = append(s.subjects, subject{})
			continue
		}
		sub := newSubject(&v.rec, forecast)
		if sub.state == Validating {
			if !v.task {
				sub.cause = CauseRecovering
			}
			s.subjects = append(s.subjects, sub)
			continue
		}
		sub.gang = id.GangID()
		s.Inquiry.Gangs = append(s.Inquiry.Gangs, sub.gang)
		if v.lacksGang() {
			sub.cause = v.delay()
			s.addToBacklog(&sub, v.tenant, &v.rec)
		}
		s.subjects = append(s.subjects, sub)
	}
	return s
}

// WaitQueryForPlan prepares a query for the wait of a hypothetical video that is accepted now.
func (d *Desk) SurveyPlan(tenant string, p *Plan, now time.Time, forecast ValidationForecast) *Survey {
	s := newSurvey()
	t := d.known(tenant)
	r := &Record{State: Queued, Seq: math.MaxUint64, Tenant: tenant, Plan: *p, Accepted: now.UnixMilli()}
	sub := newSubject(r, forecast)
	if t.limits.Active > 0 && t.active >= t.limits.Active {
		sub.cause = CauseActiveLimit
	}
	s.addToBacklog(&sub, t, r)
	s.subjects = append(s.subjects, sub)
	return s
}

// HasWait reports whether the video has a Wait: its validation has not finished, and it is not being stopped.
func (r *Record) Awaited() bool {
	return r.Target == "" && (r.State == Queued || r.State == Moderating || r.State == Scheduled || r.State == Running || r.State == Validating)
}

func newSubject(r *Record, forecast ValidationForecast) subject {
	sub := subject{state: r.State, started: r.Started > 0, expiry: r.Expiry(), runMillis: r.Plan.RunMillis, fastest: r.Plan.fastest()}
	sub.cause, sub.validation = forecast(r)
	sub.blocked = sub.cause == CauseNotModerated
	if r.State != Validating {
		sub.cause = ""
	}
	return sub
}

// waitCause returns the reason why a video has no gang yet.
func (v *entry) delay() Cause {
	switch {
	case v.rec.State == Queued:
		return CauseActiveLimit
	case v.rec.State == Moderating && v.tries > 0:
		return CauseNotModerated
	case v.rec.State == Moderating:
		return CauseModeration
	case v.tries > 0:
		return CauseRecovering
	}
	return CauseGPUs
}

func (s *Survey) addToBacklog(sub *subject, t *tenant, r *Record) {
	if s.backlogs[t.name] == nil {
		s.backlogs[t.name] = newBacklog(t)
		s.Inquiry.Gangs = append(s.Inquiry.Gangs, s.backlogs[t.name].gangs()...)
	}
	c := class{t.name, r.Plan.Tier, r.Plan.Model, r.Plan.Gang.Model, r.Plan.GPUs, r.Plan.DeadlineSeconds, r.Plan.RunMillis}
	if _, known := s.classes[c]; !known {
		spec := r.Plan.Gang
		spec.Tenant = t.name
		spec.Params = nil
		spec.DeadlineMillis = r.Expiry()
		s.classes[c] = len(s.Inquiry.Specs)
		s.Inquiry.Specs = append(s.Inquiry.Specs, spec)
	}
	if sub.blocked && (r.State == Queued || r.State == Moderating) {
		sub.cause = CauseNotModerated
	}
	sub.backlog = s.backlogs[t.name]
	sub.spec = s.classes[c]
	sub.ahead = sort.Search(t.gangless.Len(), func(i int) bool {
		seq, _, _ := t.gangless.GetAt(i)
		return seq >= r.Seq
	})
}

// State returns the state of the i-th video at the time of the query, or "" if that video has no Wait.
func (s *Survey) State(i int) State { return s.subjects[i].state }

// Waits returns one wait for each video. If the scheduler did not answer, pass the zero Prospects.
func (s *Survey) Waits(p gang.Prospects, now time.Time) []Wait {
	out := make([]Wait, len(s.subjects))
	turns := make(map[int]*turns)
	for i, sub := range s.subjects {
		var w Wait
		switch g, found := p.Gangs[sub.gang]; {
		case found && !g.State.Terminal():
			w = sub.ofGang(g, now)
		case sub.backlog != nil && len(p.Openings) == 0:
			w = Wait{Cause: sub.cause, Position: sub.ahead + 1}
		case sub.backlog != nil:
			if turns[sub.spec] == nil {
				turns[sub.spec] = sub.backlog.play(p.Gangs, p.Openings[sub.spec], now.UnixMilli())
			}
			w = sub.ofTurn(turns[sub.spec])
		}
		w.Validation = sub.validation
		if sub.state == Validating {
			w = sub.ofValidation(now)
		}
		out[i] = w.At(now)
		out[i].AtRisk = sub.atRisk(w, now)
	}
	return out
}

func (sub *subject) ofValidation(now time.Time) Wait {
	if sub.cause == CauseNotModerated || sub.cause == CauseRecovering {
		return Wait{Cause: sub.cause}
	}
	return Wait{Cause: sub.cause, End: now.Add(sub.validation).UnixMilli()}
}

func (sub *subject) ofGang(g gang.Prospect, now time.Time) Wait {
	w := Wait{Cause: causes[g.Code], Position: g.Position, Start: g.Ready, End: g.Ends, GPUs: g.GPUs}
	switch {
	case g.Position > 0 && sub.started:
		w.Cause = cmp.Or(w.Cause, CauseInterrupted)
	case g.Position > 0:
		w.Cause = cmp.Or(w.Cause, CauseGPUs)
	case g.State == gang.Launching:
		w.Cause = cmp.Or(w.Cause, CauseLoading)
	case sub.state != Running && g.Ends != 0: // the state machine has not yet seen that the gang is running
		w.Cause = CauseLoading
		w.Start = now.UnixMilli()
	}
	return w
}

func (sub *subject) ofTurn(t *turns) Wait {
	w := Wait{Cause: sub.cause}
	w.Position, w.Start = t.of(sub.ahead)
	switch code := t.opening.Code; {
	case len(t.opening.Ready) == 0:
		w.Cause = cmp.Or(causes[code], CauseNoCapacity)
	case w.Cause == CauseNotModerated || w.Cause == CauseRecovering:
		w.Start = 0
	case code != "" && (w.Cause == "" || w.Cause == CauseGPUs):
		w.Cause = cmp.Or(causes[code], CauseGPUs)
	case w.Cause == "" && w.Position-t.opening.Position >= t.opening.Parallel:
		w.Cause = CauseGPUs
	}
	if w.Start != 0 {
		w.End = w.Start + t.scaled(sub.runMillis)
	}
	return w
}

// atRisk is true if the run time or an outage alone exceeds the time left, or the expected end is clearly too late.
func (sub *subject) atRisk(w Wait, now time.Time) bool {
	tooLong := !sub.started && now.Add(sub.fastest).UnixMilli() > sub.expiry || sub.blocked && now.Add(sub.validation).UnixMilli() > sub.expiry
	return sub.expiry != 0 && (tooLong || w.At(now).Ready() > sub.expiry+drift(w.End, now))
}

package video

import (
	"cmp"
	"math"
	"sort"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// WaitQuery computes the queue positions and expected times of some videos, in two steps. The StateMachine fills in
// what it knows. The caller then sends Request to the scheduler, and passes the response to Waits.
//
// Invariant: a WaitQuery shares no mutable state with the StateMachine, so another goroutine can use it.
type WaitQuery struct {
	Request  ganginfo.ForecastQuery
	videos   []queriedVideo
	backlogs map[string]*backlog // keyed by tenant
	classes  map[queueClass]int  // each class's index in Request.Specs
}

// queueClass groups the videos whose gangs the scheduler would treat alike.
type queueClass struct {
	tenant, tier, model, weights string
	gpus, deadlineSeconds        int
	runMillis                    int64
}

// queriedVideo is one video in a WaitQuery. The zero value yields an empty Wait.
type queriedVideo struct {
	gang    gang.ID
	state   State
	started bool
	// classifierDown is set if the classifier is unavailable.
	classifierDown bool
	// expiry and runMillis are copied from the record. fastest is the shortest possible run time.
	expiry, runMillis              int64
	fastestRunTime, validationTime time.Duration

	// The remaining fields are set if the video has no gang. videosAhead counts the videos before it in the backlog,
	// and specIndex is its index in Request.Specs.
	backlog                *backlog
	videosAhead, specIndex int
	cause                  Cause
}

func newWaitQuery() *WaitQuery {
	return &WaitQuery{backlogs: make(map[string]*backlog), classes: make(map[queueClass]int)}
}

// WaitQuery prepares a query for the waits of the given videos.
func (m *StateMachine) WaitQuery(ids []ID, forecast ValidationForecast) *WaitQuery {
	q := newWaitQuery()
	for _, id := range ids {
		v := m.videos[id]
		if v == nil || !v.rec.HasWait() {
			q.videos = append(q.videos, queriedVideo{})
			continue
		}
		qv := newQueriedVideo(&v.rec, forecast)
		if qv.state == Validating {
			if !v.taskPending {
				qv.cause = CauseRecovering
			}
			q.videos = append(q.videos, qv)
			continue
		}
		qv.gang = v.rec.GangID()
		q.Request.Gangs = append(q.Request.Gangs, qv.gang)
		if v.lacksGang() {
			qv.cause = v.waitCause()
			q.addToBacklog(&qv, v.tenant, &v.rec)
		}
		q.videos = append(q.videos, qv)
	}
	return q
}

// WaitQueryForPlan prepares a query for the wait of a hypothetical video that is accepted now.
func (m *StateMachine) WaitQueryForPlan(tenant string, p *Plan, now time.Time, forecast ValidationForecast) *WaitQuery {
	q := newWaitQuery()
	t := m.peekTenant(tenant)
	r := &Record{State: Queued, Seq: math.MaxUint64, Tenant: tenant, Plan: *p, Accepted: now.UnixMilli()}
	qv := newQueriedVideo(r, forecast)
	if t.limits.Active > 0 && t.activeCount >= t.limits.Active {
		qv.cause = CauseActiveLimit
	}
	q.addToBacklog(&qv, t, r)
	q.videos = append(q.videos, qv)
	return q
}

// HasWait reports whether the video has a Wait: its validation has not finished, and it is not being stopped.
func (r *Record) HasWait() bool {
	return r.Target == "" && (r.State == Queued || r.State == Moderating || r.State == Scheduled || r.State == Running || r.State == Validating)
}

func newQueriedVideo(r *Record, forecast ValidationForecast) queriedVideo {
	qv := queriedVideo{state: r.State, started: r.Started > 0, expiry: r.Expiry(), runMillis: r.Plan.RunMillis, fastestRunTime: r.Plan.fastestRunTime()}
	qv.cause, qv.validationTime = forecast(r)
	qv.classifierDown = qv.cause == CauseNotModerated
	if r.State != Validating {
		qv.cause = ""
	}
	return qv
}

// waitCause returns the reason why a video has no gang yet.
func (v *entry) waitCause() Cause {
	switch {
	case v.rec.State == Queued:
		return CauseActiveLimit
	case v.rec.State == Moderating && v.failures > 0:
		return CauseNotModerated
	case v.rec.State == Moderating:
		return CauseModeration
	case v.failures > 0:
		return CauseRecovering
	}
	return CauseGPUs
}

// addToBacklog locates a video without a gang in its tenant's backlog, and adds its gang spec to the scheduler query.
func (q *WaitQuery) addToBacklog(qv *queriedVideo, t *tenant, r *Record) {
	if q.backlogs[t.name] == nil {
		q.backlogs[t.name] = newBacklog(t)
		q.Request.Gangs = append(q.Request.Gangs, q.backlogs[t.name].gangs()...)
	}
	c := queueClass{t.name, r.Plan.Tier, r.Plan.Model, r.Plan.Gang.Model, r.Plan.GPUs, r.Plan.DeadlineSeconds, r.Plan.RunMillis}
	if _, known := q.classes[c]; !known {
		spec := r.Plan.Gang
		spec.Tenant = t.name
		spec.Params = nil
		spec.DeadlineMillis = r.Expiry()
		q.classes[c] = len(q.Request.Specs)
		q.Request.Specs = append(q.Request.Specs, spec)
	}
	if qv.classifierDown && (r.State == Queued || r.State == Moderating) {
		qv.cause = CauseNotModerated
	}
	qv.backlog = q.backlogs[t.name]
	qv.specIndex = q.classes[c]
	qv.videosAhead = sort.Search(t.gangless.Len(), func(i int) bool {
		seq, _, _ := t.gangless.GetAt(i)
		return seq >= r.Seq
	})
}

// State returns the state of the i-th video at the time of the query, or "" if that video has no Wait.
func (q *WaitQuery) State(i int) State { return q.videos[i].state }

// Waits returns one wait for each video. If the scheduler did not answer, pass the zero ForecastResult.
func (q *WaitQuery) Waits(result ganginfo.ForecastResult, now time.Time) []Wait {
	out := make([]Wait, len(q.videos))
	forecasts := make(map[int]*startForecast)
	for i, qv := range q.videos {
		var w Wait
		switch g, found := result.Gangs[qv.gang]; {
		case found && !g.State.Terminal():
			w = qv.waitFromGang(g, now)
		case qv.backlog != nil && len(result.Specs) == 0:
			w = Wait{Cause: qv.cause, Position: qv.videosAhead + 1}
		case qv.backlog != nil:
			if forecasts[qv.specIndex] == nil {
				forecasts[qv.specIndex] = qv.backlog.simulate(result.Gangs, result.Specs[qv.specIndex], now.UnixMilli())
			}
			w = qv.waitFromBacklog(forecasts[qv.specIndex])
		}
		w.Validation = qv.validationTime
		if qv.state == Validating {
			w = qv.waitForValidation(now)
		}
		out[i] = w.At(now)
		out[i].AtRisk = qv.atRisk(w, now)
	}
	return out
}

func (qv *queriedVideo) waitForValidation(now time.Time) Wait {
	if qv.cause == CauseNotModerated || qv.cause == CauseRecovering {
		return Wait{Cause: qv.cause}
	}
	return Wait{Cause: qv.cause, End: now.Add(qv.validationTime).UnixMilli()}
}

// waitFromGang returns the wait of a video whose gang the scheduler has.
func (qv *queriedVideo) waitFromGang(g ganginfo.Forecast, now time.Time) Wait {
	w := Wait{Cause: causes[g.Code], Position: g.Position, Start: g.Ready, End: g.Ends, GPUs: g.GPUs}
	switch {
	case g.Position > 0 && qv.started:
		w.Cause = cmp.Or(w.Cause, CauseInterrupted)
	case g.Position > 0:
		w.Cause = cmp.Or(w.Cause, CauseGPUs)
	case g.State == gang.Launching:
		w.Cause = cmp.Or(w.Cause, CauseLoading)
	case qv.state != Running && g.Ends != 0: // the state machine has not yet seen that the gang is running
		w.Cause = CauseLoading
		w.Start = now.UnixMilli()
	}
	return w
}

// waitFromBacklog returns the wait of a video that has no gang yet.
func (qv *queriedVideo) waitFromBacklog(f *startForecast) Wait {
	w := Wait{Cause: qv.cause}
	w.Position, w.Start = f.at(qv.videosAhead)
	switch code := f.specForecast.Code; {
	case len(f.specForecast.Ready) == 0:
		w.Cause = cmp.Or(causes[code], CauseNoCapacity)
	case w.Cause == CauseNotModerated || w.Cause == CauseRecovering:
		w.Start = 0
	case code != "" && (w.Cause == "" || w.Cause == CauseGPUs):
		w.Cause = cmp.Or(causes[code], CauseGPUs)
	case w.Cause == "" && w.Position-f.specForecast.Position >= f.specForecast.Parallel:
		w.Cause = CauseGPUs
	}
	if w.Start != 0 {
		w.End = w.Start + f.expectedRunMillis(qv.runMillis)
	}
	return w
}

// atRisk reports whether the video will probably miss its deadline. That is so if its shortest run time or a
// classifier outage alone exceeds the time left, or if its expected end is late by more than the forecast's
// uncertainty.
func (qv *queriedVideo) atRisk(w Wait, now time.Time) bool {
	runTooLong := !qv.started && now.Add(qv.fastestRunTime).UnixMilli() > qv.expiry
	outageTooLong := qv.classifierDown && now.Add(qv.validationTime).UnixMilli() > qv.expiry
	return qv.expiry != 0 && (runTooLong || outageTooLong || w.At(now).Ready() > qv.expiry+uncertaintyMillis(w.End, now))
}

package coordinator

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/scheduler"
)

// queryForecasts returns the forecasts, and checks that computing them does not change the scheduler.
func (w *world) queryForecasts(in ganginfo.ForecastQuery) ganginfo.ForecastResult {
	w.t.Helper()
	before := gang.Encode(w.core.engine.Snapshot())
	out := w.core.View().ForecastGangs(in).Run()
	if !bytes.Equal(before, gang.Encode(w.core.engine.Snapshot())) {
		w.t.Error("the query changed the scheduler")
	}
	return out
}

func (w *world) gangForecast(id gang.ID) ganginfo.Forecast {
	return w.queryForecasts(ganginfo.ForecastQuery{Gangs: []gang.ID{id}}).Gangs[id]
}

// forecastSpec returns the forecast for a gang that has not been submitted.
func (w *world) forecastSpec(spec gang.Spec) ganginfo.SpecForecast {
	return w.queryForecasts(ganginfo.ForecastQuery{Specs: []gang.Spec{spec}}).Specs[0]
}

// isNear reports whether a time is the given duration from now, to within 10 s.
func (w *world) isNear(millis int64, in time.Duration) bool {
	return time.UnixMilli(millis).Sub(w.now.Add(in)).Abs() <= 10*time.Second
}

// wantForecast checks the forecast position and start of a gang that has not been submitted. It then submits the
// gang, and checks that the queue's forecast agrees.
func (w *world) wantForecast(spec gang.Spec, position int, in time.Duration) {
	w.t.Helper()
	o := w.forecastSpec(spec)
	if o.Position != position || len(o.Ready) == 0 || !w.isNear(o.Ready[0], in) {
		w.t.Errorf("at %d: %+v; want position %d and a start in %s", gang.Millis(w.now), o, position, in)
	}
	id := w.submit(spec)
	w.runForecast()
	if p := w.gangForecast(id); p.State == gang.Queued && p.Position != position || !w.isNear(p.Ready, in) || !w.isNear(p.Ends, in+spec.Estimate) {
		w.t.Errorf("submitted at %d: %+v; want position %d and a start in %s", gang.Millis(w.now), p, position, in)
	}
}

func TestSpecForecast_FollowsTheQueue(t *testing.T) {
	w := readyWorld(t, 60, 4, 2)
	if o := w.forecastSpec(hourLongSpec("video", 8)); o.Code != "" || o.Parallel != 4 {
		t.Errorf("idle cluster: %+v", o)
	}
	for i := range 13 {
		w.wantForecast(hourLongSpec("video", 8), max(1, i-3), time.Duration(i/4)*time.Hour)
	}
	second := hourLongSpec("video", 8)
	second.Tenant = "second"
	w.wantForecast(second, 1, time.Hour)
}

func TestSpecForecast_AssumesPreemption(t *testing.T) {
	w := readyWorld(t, 61, 1, 1)
	w.setTiers(func(tier *scheduler.Tier) {
		tier.Protected = 65 * time.Second
		tier.MinShare = 0
	})
	w.startGang(1, tierSpec("background", 8, 8))
	w.tickFor(20 * time.Second)
	spec := hourLongSpec("video", 8)
	spec.Tier = "interactive"
	w.wantForecast(spec, 1, 45*time.Second)
}

func TestSpecForecast_AssumesBackfill(t *testing.T) {
	w := readyWorld(t, 62, 2, 2)
	w.startGang(2, hourLongSpec("running", 8))
	w.submit(hourLongSpec("wide", 16))
	short := hourLongSpec("short", 8)
	short.Estimate = time.Minute
	long := short
	long.Estimate = 90 * time.Minute
	if o := w.forecastSpec(long); len(o.Ready) == 0 || !w.isNear(o.Ready[0], 2*time.Hour) {
		t.Errorf("too long to backfill: %+v", o)
	}
	w.wantForecast(short, 2, 0)
}

func TestSpecForecast_WaitsForQuota(t *testing.T) {
	w := readyWorld(t, 63, 2, 2)
	w.core.cfg.Rules.Tenants = []scheduler.Tenant{{Name: "default", Weight: 1, MaxGPUs: 8}}
	w.must(w.core.engine.Send(scheduler.Reconfigure{Rules: w.core.cfg.Rules}))
	w.startGang(2, hourLongSpec("running", 8))
	if o := w.forecastSpec(hourLongSpec("video", 8)); o.Code != client.WaitQuota || o.Parallel != 1 {
		t.Errorf("%+v", o)
	}
	w.wantForecast(hourLongSpec("video", 8), 1, time.Hour)
	w.wantForecast(hourLongSpec("video", 8), 2, 2*time.Hour)
}

func TestSpecForecast_ExtrapolatesALongQueue(t *testing.T) {
	w := readyWorld(t, 64, 1, 1)
	for range 300 {
		w.submit(hourLongSpec("queued", 8))
	}
	if o := w.forecastSpec(hourLongSpec("video", 8)); o.Position != 300 || !w.isNear(o.Ready[0], 300*time.Hour) {
		t.Errorf("at %d: %+v", gang.Millis(w.now), o)
	}
}

func TestForecastQuery_IncludesTheLoad(t *testing.T) {
	w := modelWorld(t, 1, scheduler.Model{Name: "ddim", Load: 5 * time.Minute}, scheduler.Model{Name: "other", Load: 10 * time.Minute})
	w.wantForecast(hourLongSpec("video", 8), 1, 5*time.Minute)
	if p := w.gangForecast(w.core.gangs.All()[0].ID()); p.State != gang.Launching || p.Position != 0 {
		t.Errorf("%+v", p)
	}
	other := hourLongSpec("video", 8)
	other.Model = "other"
	w.wantForecast(other, 1, 75*time.Minute)
}

func TestForecastQuery_BeforeTheFirstForecast(t *testing.T) {
	w := readyWorld(t, 65, 1, 1)
	var last gang.ID
	for range 41 {
		last = w.submit(hourLongSpec("queued", 8))
	}
	if p := w.gangForecast(last); p.Position != 40 || !w.isNear(p.Ready, 40*time.Hour) || !w.isNear(p.Ends, 41*time.Hour) {
		t.Errorf("at %d: %+v", gang.Millis(w.now), p)
	}
}

func TestForecastQuery_KeepsItsPositionWhileBackingOff(t *testing.T) {
	w := readyWorld(t, 53, 2, 2)
	id, keepers := w.startGang(2, hourLongSpec("video", 8))
	k := keepers[0]
	w.send(msg.LaneJobChanged{Job: msg.LaneJob{Job: k.job, Lane: k.lane, Allocation: k.alloc, Preempted: true}})
	w.await(id, gang.Queued)
	w.runForecast()
	if p := w.gangForecast(id); p.Code != client.WaitBackoff || p.Position != 1 || p.Ready < gang.Millis(w.core.gangs.Get(id).NotBefore()) {
		t.Errorf("%+v", p)
	}
}

func TestForecastQuery_HasNoTimeIfItCannotStart(t *testing.T) {
	w := readyWorld(t, 1, 1, 2)
	if o := w.forecastSpec(simSpec(16, 8)); o.Code != client.WaitConstraint || o.Position != 1 || len(o.Ready) > 0 {
		t.Errorf("too large: %+v", o)
	}
	first, second := w.submit(simSpec(8, 8)), w.submit(simSpec(8, 8))
	w.templateErr = fmt.Errorf("job was stopped: %w", msg.ErrTemplate)
	w.send(msg.LaneOpened{Lane: w.core.gangs.Get(first).Members()[0].Lane, Err: w.templateErr})
	w.await(first, gang.Queued)
	w.await(second, gang.Queued)
	if p := w.gangForecast(second); p.Code != client.WaitTemplateUnavailable || p.Position != 2 || p.Ready != 0 {
		t.Errorf("stopped template: %+v", p)
	}
	if o := w.forecastSpec(simSpec(8, 8)); o.Code != client.WaitTemplateUnavailable || o.Position != 3 || len(o.Ready) > 0 {
		t.Errorf("stopped template: %+v", o)
	}
}

func TestSpecForecast_NarrowLastGangAllowsNoEarlierStart(t *testing.T) {
	w := readyWorld(t, 66, 1, 1)
	for range 4 {
		w.submit(hourLongSpec("wide", 8))
	}
	w.submit(hourLongSpec("narrow", 1))
	short := hourLongSpec("short", 4)
	short.Estimate = time.Minute
	w.wantForecast(short, 5, 4*time.Hour)
}

func TestSpecForecast_UrgentDeadlinePassesTenantsOwnGangs(t *testing.T) {
	w := readyWorld(t, 67, 1, 1)
	spec := hourLongSpec("video", 8)
	spec.Estimate = time.Minute
	for range 6 {
		w.submit(spec)
	}
	spec.DeadlineMillis = gang.Millis(w.now.Add(3 * time.Minute))
	w.wantForecast(spec, 1, time.Minute)
	spec.DeadlineMillis = gang.Millis(w.now.Add(4 * time.Minute))
	w.wantForecast(spec, 2, 2*time.Minute)
	spec.DeadlineMillis = gang.Millis(w.now.Add(24 * time.Hour))
	w.wantForecast(spec, 8, 8*time.Minute)
}

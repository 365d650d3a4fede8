package video

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// queueFixture is a state machine with videos of tenant "a" that take 10 s, or 6 s at best.
type queueFixture struct {
	*StateMachine
	ids   []ID
	plan  Plan
	gangs map[gang.ID]ganginfo.Forecast
}

func afterNoon(seconds int) int64 { return noon.UnixMilli() + int64(seconds)*1000 }

func newQueueFixture(active, videos, deadline int) *queueFixture {
	q := &queueFixture{
		StateMachine: NewStateMachine(Config{MaxLive: 10_000, Limits: map[string]Limits{"": {Active: active}}}, noon, Snapshot{}),
		plan:         Plan{GPUs: 2, RunMillis: 10_000, DeadlineSeconds: deadline, Gang: gang.Spec{Params: []byte("{}"), Elastic: []gang.Size{{GPUs: 1, Run: 6 * time.Second}}}},
		gangs:        make(map[gang.ID]ganginfo.Forecast),
	}
	for i := range videos {
		q.ids = append(q.ids, NewID("secret", "a", fmt.Sprint(i)))
		q.Step(noon, Create{Record: Record{ID: q.ids[i], Tenant: "a", Plan: q.plan}})
	}
	return q
}

func (q *queueFixture) submit(i int, forecast ganginfo.Forecast) {
	q.Step(noon, Reviewed{ID: q.ids[i]}, Started{ID: q.ids[i], Gang: q.ids[i].GangID()})
	q.gangs[q.ids[i].GangID()] = forecast
}

// resolve completes a query with a scheduler response that covers exactly the gangs and specs in its Request.
func (q *queueFixture) resolve(query *WaitQuery, specForecast ganginfo.SpecForecast) []Wait {
	result := ganginfo.ForecastResult{Gangs: make(map[gang.ID]ganginfo.Forecast), Specs: slices.Repeat([]ganginfo.SpecForecast{specForecast}, len(query.Request.Specs))}
	for _, id := range query.Request.Gangs {
		if g, known := q.gangs[id]; known {
			result.Gangs[id] = g
		}
	}
	return query.Waits(result, noon)
}

// allWaits returns the waits of all videos, followed by the wait of a video that would be created next.
func (q *queueFixture) allWaits(specForecast ganginfo.SpecForecast) []Wait {
	return append(q.resolve(q.WaitQuery(q.ids, instantValidation), specForecast), q.resolve(q.WaitQueryForPlan("a", &q.plan, noon, instantValidation), specForecast)...)
}

// specForecastAt returns a forecast in which a new gang has the given queue position, and GPUs become free at each of
// the given seconds after noon.
func specForecastAt(position int, seconds ...int) ganginfo.SpecForecast {
	forecast := ganginfo.SpecForecast{Code: client.WaitCapacity, Position: position, Parallel: len(seconds), Slowdown: 1}
	for _, s := range seconds {
		forecast.Ready = append(forecast.Ready, afterNoon(s))
	}
	return forecast
}

// waitAt returns the wait of a 10-second video that starts the given number of seconds after noon.
func waitAt(cause Cause, position, start int) Wait {
	return Wait{Cause: cause, Position: position, Start: afterNoon(start), End: afterNoon(start + 10)}
}

func checkWaits(t *testing.T, got []Wait, want ...Wait) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
}

func TestWaitQuery_VideosInModerationStartInOrder(t *testing.T) {
	checkWaits(t, newQueueFixture(0, 3, 0).allWaits(specForecastAt(5, 30, 32)),
		waitAt(CauseModeration, 5, 30), waitAt(CauseModeration, 6, 32), waitAt(CauseModeration, 7, 40), waitAt(CauseGPUs, 8, 42))
}

func TestWaitQuery_CountsAFreshlySubmittedGangOnce(t *testing.T) {
	q := newQueueFixture(0, 2, 0)
	q.gangs[q.ids[0].GangID()] = ganginfo.Forecast{State: gang.Queued, Position: 1, Ready: afterNoon(20), Ends: afterNoon(30)}
	checkWaits(t, q.allWaits(specForecastAt(2, 30)), waitAt(CauseGPUs, 1, 20), waitAt(CauseModeration, 2, 30), waitAt(CauseGPUs, 3, 40))
}

func TestWaitQuery_ActiveLimitWaitsForEarlierVideos(t *testing.T) {
	q := newQueueFixture(2, 4, 0)
	q.submit(0, ganginfo.Forecast{State: gang.Launching, Ready: afterNoon(50), Ends: afterNoon(60)})
	q.submit(1, ganginfo.Forecast{State: gang.Queued, Position: 1, Ready: afterNoon(25), Ends: afterNoon(35)})
	checkWaits(t, q.allWaits(specForecastAt(2, 5, 5, 5, 5)), waitAt(CauseLoading, 0, 50), waitAt(CauseGPUs, 1, 25),
		waitAt(CauseActiveLimit, 2, 35), waitAt(CauseActiveLimit, 3, 45), waitAt(CauseActiveLimit, 4, 55))
	other := q.resolve(q.WaitQueryForPlan("b", &q.plan, noon, instantValidation), specForecastAt(2, 5))
	checkWaits(t, other, waitAt(CauseGPUs, 2, 5))
}

func TestWaitQuery_ExtrapolatesALongBacklog(t *testing.T) {
	q := newQueueFixture(1, 1000, 0)
	q.Step(noon, Cancel{ID: q.ids[500]})
	checkWaits(t, q.resolve(q.WaitQuery(q.ids[999:], instantValidation), specForecastAt(1, 5, 5)), waitAt(CauseActiveLimit, 999, 5+9980))
}

func TestWaitQuery_OmitsUnknownTimes(t *testing.T) {
	q := newQueueFixture(1, 2, 0)
	checkWaits(t, q.allWaits(ganginfo.SpecForecast{Code: client.WaitConstraint, Position: 1})[1:], Wait{Cause: CauseNoCapacity, Position: 2}, Wait{Cause: CauseNoCapacity, Position: 3})
	checkWaits(t, q.WaitQuery(q.ids, instantValidation).Waits(ganginfo.ForecastResult{}, noon), Wait{Cause: CauseModeration, Position: 1}, Wait{Cause: CauseActiveLimit, Position: 2})

	q.submit(0, ganginfo.Forecast{State: gang.Queued, Code: client.WaitHeld, Position: 1})
	checkWaits(t, q.allWaits(specForecastAt(2, 5))[:2], Wait{Cause: CauseHeld, Position: 1}, Wait{Cause: CauseActiveLimit, Position: 2})

	q = newQueueFixture(0, 1, 0)
	q.Step(noon, Reviewed{ID: q.ids[0], Err: ErrNotModerated})
	checkWaits(t, q.allWaits(specForecastAt(1, 5))[:1], Wait{Cause: CauseNotModerated, Position: 1})
}

func TestWaitQuery_StartIsNeverInThePast(t *testing.T) {
	q := newQueueFixture(0, 1, 0)
	q.submit(0, ganginfo.Forecast{State: gang.Launching, Ready: afterNoon(-7), Ends: afterNoon(3)})
	checkWaits(t, q.resolve(q.WaitQuery(q.ids, instantValidation), ganginfo.SpecForecast{}), waitAt(CauseLoading, 0, 1))
}

func TestWaitQuery_PreemptedVideoHasAPosition(t *testing.T) {
	q := newQueueFixture(0, 1, 0)
	q.submit(0, ganginfo.Forecast{State: gang.Queued, Code: client.WaitCapacity, Position: 4, Ready: afterNoon(20), Ends: afterNoon(30)})
	for _, state := range []gang.State{gang.Running, gang.Queued} {
		q.Step(noon, GangUpdated{ID: q.ids[0], Status: ganginfo.Status{Record: gang.Record{ID: q.ids[0].GangID(), State: state}}})
	}
	checkWaits(t, q.resolve(q.WaitQuery(q.ids, instantValidation), ganginfo.SpecForecast{}), waitAt(CauseInterrupted, 4, 20))
}

func TestWaitQuery_DeadlineAtRisk(t *testing.T) {
	blocked := ganginfo.SpecForecast{Code: client.WaitConstraint, Position: 1}
	for name, c := range map[string]struct {
		deadline int
		opening  ganginfo.SpecForecast
		want     bool
	}{
		"no deadline":          {0, specForecastAt(1, 900), false},
		"in time":              {60, specForecastAt(1, 30), false},
		"within the tolerance": {60, specForecastAt(1, 52), false},
		"clearly late":         {60, specForecastAt(1, 70), true},
		"shorter than the run": {5, blocked, true},
		"fits the fastest run": {6, blocked, false},
	} {
		created := newQueueFixture(0, 1, c.deadline).allWaits(c.opening)[0]
		estimated := newQueueFixture(0, 0, c.deadline).allWaits(c.opening)[0]
		if created.AtRisk != c.want || estimated.AtRisk != c.want {
			t.Errorf("%s: wrong AtRisk in the created video's wait %+v or the estimate's %+v", name, created, estimated)
		}
	}
}

func TestWait_DiffersIgnoresSmallChanges(t *testing.T) {
	for _, c := range []struct {
		from, to int
		want     bool
	}{{10, 12, false}, {10, 13, true}, {1000, 1040, false}, {1000, 900, true}} {
		if got := waitAt(CauseGPUs, 1, c.to).Differs(waitAt(CauseGPUs, 1, c.from), noon); got != c.want {
			t.Errorf("Differs for a start that moved from %d s to %d s = %t, want the opposite", c.from, c.to, got)
		}
	}
}

func TestPlan_RefusesAnImpossibleDeadline(t *testing.T) {
	for name, c := range map[string]struct {
		declares bool
		deadline int
		refused  bool
	}{"too short": {true, 20, true}, "the minimum": {true, 21, false}, "the tier's": {true, 0, false}, "no declared inputs": {false, 20, false}} {
		size := Size{160, 90}
		catalog := Catalog{Default: "m", Models: []Model{{
			Name: "m", Template: "t", Sizes: []Size{size}, Seconds: []int{2}, FramesPerSecond: 10, Steps: 2, MaxPromptBytes: 100, Strict: c.declares,
			Measured: RunTimeTable{{Size: size, Seconds: 2, Took: map[int]time.Duration{1: time.Minute, 4: 20500 * time.Millisecond}}},
			Tiers:    []Tier{{Name: "production", Deadline: time.Second}},
		}}}
		_, err := catalog.Plan(&Request{Prompt: "x", DeadlineSeconds: c.deadline})
		var refused *gang.RefusedError
		if (err != nil) != c.refused || c.refused && (!errors.As(err, &refused) || refused.Field != "deadline_seconds" || !strings.HasSuffix(refused.Reason, " 21")) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func instantValidation(*Record) (Cause, time.Duration) { return CauseValidation, 0 }

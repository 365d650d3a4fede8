package coordinator

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/view"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/scheduler"
)

// runForecast runs a forecast as the leader does, and checks that it does not change the scheduler.
func (w *world) runForecast() {
	w.t.Helper()
	before := gang.Encode(w.core.engine.Snapshot())
	result, err := w.core.View().ForecastJob().Run(noTimeLimit)
	w.must(err)
	w.send(result)
	if !bytes.Equal(before, gang.Encode(w.core.engine.Snapshot())) {
		w.t.Error("the forecast changed the scheduler")
	}
}

// wantStart checks a gang's expected start in every view, to within 5 s. want is the time from now, or 0 if no start
// is expected.
func (w *world) wantStart(id gang.ID, want time.Duration) {
	w.t.Helper()
	v := w.core.View()
	o := v.Explain(id)
	got := time.Duration(o.Wait.StartsInMillis) * time.Millisecond
	if (got-want).Abs() > 5*time.Second || (got == 0) != (want == 0) {
		w.t.Errorf("expected start in %s, want %s: %s", got, want, o.Reason)
	}
	rows := v.Overview().Gangs
	row := rows[slices.IndexFunc(rows, func(s ganginfo.Summary) bool { return s.ID == id })]
	if row.Reason != o.Reason || got > 0 && o.Starts != gang.Millis(w.now.Add(got)) || v.Statuses([]gang.ID{id})[0].Reason != o.Reason {
		w.t.Errorf("the overview has %+v, which disagrees with the explanation %+v", row, o)
	}
}

// reportSteps makes a single-member gang report its next steps, one per interval.
func (w *world) reportSteps(k *simKeeper, steps, totalSteps int, interval time.Duration) {
	for range steps {
		w.tickFor(interval)
		k.steps++
		w.send(msg.KeeperStep{Keeper: k.id(), Run: k.run, N: totalSteps, RankStep: msg.RankStep{Rank: k.firstRank, I: k.steps}})
	}
	w.send(msg.Tick{})
}

func (w *world) setTiers(change func(*scheduler.Tier)) {
	w.setRules(func(rules *scheduler.Config) {
		rules.Tiers = slices.Clone(rules.Tiers)
		for i := range rules.Tiers {
			change(&rules.Tiers[i])
		}
	})
}

func (w *world) setRules(change func(*scheduler.Config)) {
	rules := w.core.engine.Rules()
	change(&rules)
	w.core.cfg.Rules = rules
	w.must(w.core.engine.Send(scheduler.Reconfigure{Rules: rules}))
	w.send(msg.Tick{})
}

// The scheduler's reservation alone would predict 580 s, which is the rest of the running gang's default estimate.
func TestForecast_PreemptsWhenProtectionEnds(t *testing.T) {
	w := readyWorld(t, 50, 1, 1)
	w.setTiers(func(tier *scheduler.Tier) {
		tier.Protected = 65 * time.Second
		tier.MinShare = 0
	})
	w.startGang(1, tierSpec("background", 8, 8))
	w.tickFor(20 * time.Second)
	video := w.submit(tierSpec("interactive", 8, 8))
	w.wantStart(video, 45*time.Second)
	w.runForecast()
	w.wantStart(video, 45*time.Second)
}

func TestForecast_UsesReportedProgress(t *testing.T) {
	for name, c := range map[string]struct {
		estimate, want time.Duration
		steps          int
	}{
		"no estimate":    {0, 47 * time.Second, 65}, // the default estimate would predict 580 s
		"short estimate": {30 * time.Second, 190 * time.Second, 200},
		"close estimate": {110 * time.Second, 90 * time.Second, 100},
	} {
		t.Run(name, func(t *testing.T) {
			w := readyWorld(t, 51, 1, 1)
			corrections := 0
			w.onRound = func(ev scheduler.Event) {
				if _, ok := ev.(scheduler.Progress); ok {
					corrections++
				}
			}
			spec := simSpec(8, 8)
			spec.Estimate = c.estimate
			_, keepers := w.startGang(1, spec)
			w.reportSteps(keepers[0], 20, c.steps, time.Second)
			next := w.submit(simSpec(8, 8))
			w.runForecast()
			w.wantStart(next, c.want)
			if corrections > 1 {
				t.Errorf("%d corrections at a constant pace", corrections)
			}
		})
	}
}

func TestForecast_CoversTheWholeQueue(t *testing.T) {
	w := readyWorld(t, 52, 1, 1)
	w.startGang(1, hourLongSpec("running", 8))
	var queued []gang.ID
	for range 40 {
		queued = append(queued, w.submit(hourLongSpec("queued", 8)))
	}
	held := w.submit(hourLongSpec("held", 8))
	blocked := w.submit(hourLongSpec("blocked", 8, string(queued[0])))
	w.runForecast()
	w.send(msg.HoldRequest{ID: held, Held: true, Reply: 900})
	w.wantStart(held, 0)
	w.wantStart(blocked, 0)
	w.wantStart(queued[0], time.Hour)
	if o := w.core.View().Explain(queued[39]); (o.Starts-gang.Millis(w.now))/time.Minute.Milliseconds() != 40*60 || (o.Ends-o.Starts)/time.Minute.Milliseconds() != 60 {
		t.Errorf("the last gang: %+v", o)
	}
	if late := w.core.View().Explain(w.submit(hourLongSpec("late", 8))); late.Starts < gang.Millis(w.now.Add(40*time.Hour)) {
		t.Errorf("before the next forecast, a new gang has %+v", late.Wait)
	}
}

func TestForecast_CoversBackoff(t *testing.T) {
	w := readyWorld(t, 53, 2, 2)
	id, keepers := w.startGang(2, simSpec(8, 8))
	k := keepers[0]
	w.send(msg.LaneJobChanged{Job: msg.LaneJob{Job: k.job, Lane: k.lane, Allocation: k.alloc, Preempted: true}})
	w.await(id, gang.Queued)
	w.runForecast()
	if o, g := w.core.View().Explain(id), w.core.gangs.Get(id); o.Code != client.WaitBackoff || o.Starts < gang.Millis(g.NotBefore()) {
		t.Errorf("backing off until %s: %+v", g.NotBefore(), o.Wait)
	}
}

func TestForecastNeed_FollowsTheQueue(t *testing.T) {
	w := readyWorld(t, 54, 1, 1)
	want := func(need view.ForecastNeed, when string) {
		t.Helper()
		if got := w.core.View().ForecastNeed(); got != need {
			t.Errorf("%s: need %d, want %d", when, got, need)
		}
	}
	w.startGang(1, hourLongSpec("running", 8))
	want(view.ForecastCurrent, "empty queue")
	first := w.submit(hourLongSpec("first", 8))
	second := w.submit(hourLongSpec("second", 8))
	want(view.ForecastMissing, "new gangs")
	w.runForecast()
	w.tickFor(2 * time.Second)
	want(view.ForecastCurrent, "no change")
	w.send(msg.CancelRequest{ID: first, Reply: 900})
	want(view.ForecastStale, "one cancelled")
	w.send(msg.CancelRequest{ID: second, Reply: 901})
	want(view.ForecastCurrent, "both cancelled")
}

func TestShares_TargetIsMetAtTheFirstStep(t *testing.T) {
	w := modelWorld(t, 1)
	w.setTiers(func(tier *scheduler.Tier) { tier.TargetWait = testLoad / 2 })
	w.await(w.startCold(simSpec(8, 8)), gang.Succeeded)
	w.await(w.submit(simSpec(8, 8)), gang.Succeeded)
	tiers := w.core.View().Shares().Tiers
	if got := tiers[slices.IndexFunc(tiers, func(t client.TierShare) bool { return t.Name == "production" })]; got.FirstSteps != 2 || got.Met != 1 {
		t.Errorf("after a cold and a warm start: %+v", got)
	}
}

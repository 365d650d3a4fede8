package coordinator

import (
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/warmups"
	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

var digestA, digestB = strings.Repeat("a", 64), strings.Repeat("b", 64)

const versionA, versionB = "ddim@aaaaaaaaaaaa", "ddim@bbbbbbbbbbbb"

func (w *world) submitWarmups(a msg.SubmitWarmups) {
	in := msg.SubmitRequest{Templates: map[string]msg.Template{a.Spec.Template: {Version: w.version}}}
	for range a.Count {
		in.Specs = append(in.Specs, a.Spec)
	}
	w.post("warm-ups", in)
	w.post("warm-ups", msg.WarmupsSubmitted{Model: a.Spec.Model})
}

// declareModels simulates the registry's declaration to the core. The registry has both versions of the model ddim,
// unless current is empty.
func (w *world) declareModels(current string, warming ...catalog.WarmTarget) {
	d := catalog.Declaration{Warming: warming}
	if current != "" {
		d.Models = []catalog.Model{{Name: "ddim", Current: current, Versions: []catalog.Version{{Digest: digestA}, {Digest: digestB}}}}
	}
	w.send(msg.ModelsDeclared{Declaration: d})
}

func minWarmWorld(t *testing.T, nodes, minWarm int) *world {
	w := modelWorld(t, nodes, scheduler.Model{Name: "ddim", MinWarm: minWarm})
	w.declareModels("")
	return w
}

func (w *world) runAll(model string, specs ...gang.Spec) {
	for _, spec := range specs {
		spec.Model = model
		w.await(w.submit(spec), gang.Succeeded)
	}
}

func (w *world) runFor(d time.Duration) {
	end := w.now.Add(d)
	w.until(2, d.String(), func() bool { return w.now.After(end) })
}

type laneKind struct {
	model string
	gpus  int
}

// wantWarmLanes checks which lanes are still loaded after lane_idle has passed.
func (w *world) wantWarmLanes(want map[laneKind]int) {
	w.t.Helper()
	w.runFor(w.laneIdle + 2*warmups.MinWarmInterval)
	got := make(map[laneKind]int)
	for _, l := range w.core.lanes.All() {
		if l.Loaded() {
			got[laneKind{l.Model(), len(l.GPUs())}]++
		}
	}
	if !maps.Equal(got, want) {
		w.t.Fatalf("the lanes are %v, want %v", got, want)
	}
}

func (w *world) warmupsIn(state gang.State) (ids []gang.ID) {
	for _, g := range w.core.gangs.All() {
		if g.Spec().Warmup && g.State() == state {
			ids = append(ids, g.ID())
		}
	}
	return ids
}

func rolloutOf(model string, lanes int) catalog.WarmTarget {
	spec := simSpec(8, 8)
	spec.Model = model
	return catalog.WarmTarget{Spec: spec, Lanes: lanes}
}

func TestMinWarm_OpensLanesThatOtherGangsReuse(t *testing.T) {
	w := modelWorld(t, 3, scheduler.Model{Name: "ddim", MinWarm: 3})
	w.runAll("ddim", simSpec(8, 8))
	w.failOver()
	w.declareModels("")
	w.wantWarmLanes(map[laneKind]int{{"ddim", 8}: 3})
	id := w.submit(simSpec(24, 8))
	if opened := len(w.warmupsIn(gang.Succeeded)); opened != 2 || !w.state(id).Placed() || w.core.lanes.Count() != 3 {
		t.Errorf("after %d warm-ups the gang is %s, with %d lanes", opened, w.state(id), w.core.lanes.Count())
	}
}

func TestMinWarm_FollowsAReload(t *testing.T) {
	w := minWarmWorld(t, 3, 0)
	w.runAll("ddim", simSpec(8, 8))
	for _, lanes := range []int{3, 1} {
		rules := w.core.cfg.Rules
		rules.Models = []scheduler.Model{{Name: "ddim", MinWarm: lanes}}
		w.send(msg.Reconfigure{Rules: rules, MaxQueue: 10, ReadyTimeout: time.Minute})
		w.wantWarmLanes(map[laneKind]int{{"ddim", 8}: lanes})
	}
}

func TestMinWarm_IgnoresAGangOfUnusualSize(t *testing.T) {
	w := minWarmWorld(t, 3, 2)
	w.runAll("ddim", simSpec(8, 8), simSpec(8, 8), simSpec(1, 1))
	w.wantWarmLanes(map[laneKind]int{{"ddim", 8}: 2})
}

func TestMinWarm_KeepsItsLanesIfOnlyAnUnusualSizeIsKnown(t *testing.T) {
	w := minWarmWorld(t, 3, 2)
	w.maxFinished = 1
	w.runAll("ddim", simSpec(16, 8), simSpec(1, 1))
	w.failOver()
	w.until(2, "the archiving", func() bool { return len(w.core.gangs.All()) == 1 })
	w.declareModels("")
	w.runFor(2 * warmups.MinWarmInterval)
	if len(w.warmupsIn(gang.Succeeded)) != 0 || w.core.lanes.Count() != 3 {
		t.Errorf("%d lanes are open, want the 3 of the gangs", w.core.lanes.Count())
	}
}

func TestMinWarm_FollowsAPromotionAndExplicitVersions(t *testing.T) {
	w := minWarmWorld(t, 2, 1)
	w.declareModels(digestA)
	w.runAll(versionA, simSpec(8, 8), simSpec(8, 8))
	w.runAll(versionB, simSpec(8, 8))
	w.wantWarmLanes(map[laneKind]int{{versionA, 8}: 1})
	w.declareModels(digestB)
	w.wantWarmLanes(map[laneKind]int{{versionB, 8}: 1})
	for range warmups.VersionStreak {
		w.runAll(versionA, simSpec(8, 8))
	}
	w.wantWarmLanes(map[laneKind]int{{versionA, 8}: 1})
}

func TestWarmups_UseSpotNodesIfTheModelsGangsMay(t *testing.T) {
	for name, c := range map[string]struct {
		checkpoint *gang.Checkpoint
		rollout    bool
		lanes      int
	}{
		"min_warm":                    {new(gang.Checkpoint), false, 3},
		"min_warm without checkpoint": {nil, false, 1},
		"rollout":                     {new(gang.Checkpoint), true, 3},
		"rollout without checkpoint":  {nil, true, 1},
	} {
		t.Run(name, func(t *testing.T) {
			w := minWarmWorld(t, 3, map[bool]int{false: 3}[c.rollout])
			w.reportSpot(w.nodes[1], nil)
			w.reportSpot(w.nodes[2], nil)
			spec := simSpec(8, 8)
			spec.Checkpoint = c.checkpoint
			w.runAll("ddim", spec)
			if c.rollout {
				w.declareModels(digestA, rolloutOf(versionB, 3))
			}
			w.runFor(3 * warmups.MinWarmInterval)
			if w.core.lanes.Count() != c.lanes {
				t.Errorf("%d lanes are open, want %d", w.core.lanes.Count(), c.lanes)
			}
		})
	}
}

func TestWarmups_EndWithTheirRolloutAcrossAFailover(t *testing.T) {
	w := minWarmWorld(t, 1, 0)
	w.declareModels(digestA, rolloutOf(versionB, 3))
	want := catalog.Warmth{Ready: 1, Pending: 2}
	w.until(2, "one lane", func() bool { return w.core.View().Warmth(versionB) == want })
	w.failOver()
	w.runFor(2 * warmups.Interval)
	if len(w.warmupsIn(gang.Queued)) != 2 {
		t.Fatal("the warm-ups did not wait for the registry")
	}
	w.declareModels(digestA)
	w.until(2, "the cancellation", func() bool { return len(w.warmupsIn(gang.Cancelled)) == 2 })
	w.declareModels(digestA, rolloutOf(versionB, 3))
	w.runFor(2 * warmups.Interval)
	if w.core.View().Warmth(versionB) != want {
		t.Errorf("a new rollout has %+v, want %+v", w.core.View().Warmth(versionB), want)
	}
}

func TestWarmups_BackOffAfterAUsersCancel(t *testing.T) {
	w := minWarmWorld(t, 1, 0)
	w.declareModels(digestA, rolloutOf(versionB, 2))
	w.until(2, "a queued warm-up", func() bool { return len(w.warmupsIn(gang.Queued)) == 1 })
	w.send(msg.CancelRequest{ID: w.warmupsIn(gang.Queued)[0]})
	w.failOver()
	w.declareModels(digestA, rolloutOf(versionB, 2))
	w.runFor(warmups.Backoff / 2)
	if len(w.warmupsIn(gang.Queued)) != 0 || w.core.View().Warmth(versionB).Failure == "" {
		t.Errorf("during the back-off: %+v", w.core.View().Warmth(versionB))
	}
	w.until(2, "another warm-up", func() bool { return len(w.warmupsIn(gang.Queued)) == 1 })
}

package coordinator

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

func togetherSpec(gpus int) gang.Spec {
	spec := simSpec(gpus, 8)
	spec.Model = "wide"
	msg.Template{LoadTogether: true, RunnerProtocol: true}.Fill(&spec)
	return spec
}

func togetherWorld(t *testing.T, seed uint64, nodes, minWarm int) *world {
	w := newWorld(t, seed, nodes, 2)
	w.laneIdle = time.Hour
	w.models = []scheduler.Model{{Name: "wide", Load: 10 * time.Minute, MinWarm: minWarm}}
	w.failOver()
	return w
}

func (w *world) laneIDs(id gang.ID) (ids []gang.LaneID) {
	for _, m := range w.core.gangs.Get(id).Members() {
		ids = append(ids, m.Lane)
	}
	return ids
}

func (w *world) runTogether(gpus int) []gang.LaneID {
	id := w.submit(togetherSpec(gpus))
	w.await(id, gang.Succeeded)
	return w.laneIDs(id)
}

// checkTogether fails if the runners of a gang could not have formed one process group when they loaded.
func (w *world) checkTogether(id gang.ID) {
	w.t.Helper()
	ids := w.laneIDs(id)
	first := w.keepers[ids[0]]
	for member, lane := range ids {
		k := w.keepers[lane]
		if first == nil || k == nil { // it was killed
			continue
		}
		got := fmt.Sprint(k.openedFor.Run, k.openedFor.Member, k.openedFor.World, k.openedFor.MasterAddress, k.openedFor.MasterPort)
		want := fmt.Sprint(first.openedFor.Run, member, 8*len(ids), first.address, first.rendezvousPort())
		if got != want {
			w.t.Fatalf("member %d of %s has loaded as %s, want %s\n%s", member, id, got, want, w.traceTail())
		}
	}
}

func TestLoadTogether_EachSizeKeepsItsLanes(t *testing.T) {
	w := togetherWorld(t, 1, 8, 0)
	loaded := make(map[int][]gang.LaneID)
	for round := range 3 {
		for _, gpus := range []int{32, 16, 8} {
			lanes := w.runTogether(gpus)
			if round == 0 {
				loaded[gpus] = lanes
			}
			if !slices.Equal(lanes, loaded[gpus]) {
				t.Fatalf("round %d: %d GPUs ran in %v, want %v", round, gpus, lanes, loaded[gpus])
			}
		}
		w.failOver()
	}
}

func TestLoadTogether_BacklogLoadsEachLaneOnce(t *testing.T) {
	for seed := range uint64(10) {
		w := togetherWorld(t, seed, 5, 0)
		var ids []gang.ID
		for range 30 {
			spec := togetherSpec(16)
			spec.Estimate = 20 * time.Minute // so that a second copy is worth loading
			ids = append(ids, w.submit(spec))
		}
		used := make(map[gang.LaneID]bool)
		for _, id := range ids {
			w.await(id, gang.Succeeded)
			for _, lane := range w.laneIDs(id) {
				used[lane] = true
			}
		}
		if len(used) != 4 {
			t.Errorf("seed %d: two pairs of nodes used %d lanes", seed, len(used))
		}
	}
}

func TestLoadTogether_LanesCloseTogether(t *testing.T) {
	for member := range 4 {
		w := togetherWorld(t, 1, 6, 0)
		other := w.runTogether(16)
		lanes := w.runTogether(32)
		w.closeKeeper(w.keepers[lanes[member]], "the runner exited")
		w.runFor(5 * time.Second)
		if len(w.keepers) != 2 || w.keepers[other[0]] == nil || w.keepers[other[1]] == nil {
			t.Errorf("after the loss of member %d, %d lanes are open, want only %v", member, len(w.keepers), other)
		}
	}
}

func TestLoadTogether_RunnersAlwaysFitTogether(t *testing.T) {
	for seed := range uint64(20) {
		w := togetherWorld(t, seed, 6, 0)
		random := rand.New(rand.NewPCG(seed, 0))
		var ids []gang.ID
		check := func() bool {
			for _, id := range ids {
				if w.state(id) == gang.Running {
					w.checkTogether(id)
				}
			}
			return !slices.ContainsFunc(ids, func(id gang.ID) bool { return w.state(id) != gang.Succeeded })
		}
		for range 12 {
			ids = append(ids, w.submit(togetherSpec(8<<random.IntN(3))))
			for range random.IntN(200) {
				w.advance(2)
				check()
			}
			keepers := w.keepersInOrder()
			switch fault := random.IntN(4); {
			case fault == 0:
				w.failOver()
			case fault == 1 && len(keepers) > 0:
				w.closeKeeper(keepers[random.IntN(len(keepers))], "the runner exited")
			}
		}
		w.until(2, "all succeed", check)
	}
}

func TestLoadTogether_MinWarmCountsCopiesOfTheModel(t *testing.T) {
	w := togetherWorld(t, 1, 6, 2)
	w.laneIdle = time.Minute
	w.failOver()
	w.declareModels("")
	w.runTogether(16)
	w.runTogether(16)
	for range 2 {
		w.wantWarmLanes(map[laneKind]int{{"wide", 8}: 4})
	}
	if got := len(w.warmupsIn(gang.Succeeded)); got != 1 {
		t.Errorf("%d warm-up gangs ran, want 1", got)
	}
}

func TestLoadTogether_HasOneSize(t *testing.T) {
	template := msg.Template{LoadTogether: true, RunnerProtocol: true}
	for video, wantRefusal := range map[string]bool{"": true, "video_1": false} {
		spec := simSpec(16, 8)
		spec.Video = video
		spec.Elastic = []gang.Size{{GPUs: 8, Run: time.Minute}, {GPUs: 16, Run: time.Second}}
		template.Fill(&spec)
		err := template.Admit(&spec)
		if (err != nil) != wantRefusal || err == nil && len(spec.Elastic) > 0 {
			t.Errorf("video %q: error %v, sizes %v", video, err, spec.Elastic)
		}
	}
}

func TestLoadTogether_MinWarmKeepsWholeCopiesAfterAFailover(t *testing.T) {
	for seed := range uint64(6) {
		w := togetherWorld(t, seed, 4, 1)
		w.laneIdle = time.Minute
		w.failOver()
		var ids []gang.ID
		for range 8 {
			spec := togetherSpec(16)
			spec.Estimate = 20 * time.Minute
			ids = append(ids, w.submit(spec))
		}
		for _, id := range ids {
			w.await(id, gang.Succeeded)
		}
		w.failOver()
		w.declareModels("")
		w.wantWarmLanes(map[laneKind]int{{"wide", 8}: 2})
		if got := len(w.warmupsIn(gang.Succeeded)); got != 0 {
			t.Errorf("seed %d: the model was loaded again %d times", seed, got)
		}
	}
}

func TestLoadTogether_MinWarmProtectsEveryLaneOfACopy(t *testing.T) {
	w := togetherWorld(t, 1, 4, 1)
	w.models = []scheduler.Model{
		{Name: "wide", Load: time.Minute, MinWarm: 1},
		{Name: "a", Load: 5 * time.Minute},
		{Name: "b", Load: 5 * time.Minute},
		{Name: "newcomer", Load: time.Minute},
	}
	w.failOver()
	lanes := w.runTogether(16)
	for range 10 {
		w.runAll("a", simSpec(8, 8))
		w.runAll("b", simSpec(8, 8))
	}
	w.runAll("newcomer", simSpec(8, 8))
	if got := w.runTogether(16); !slices.Equal(got, lanes) {
		t.Errorf("the model was evicted from %v", lanes)
	}
}

func TestLoadTogether_RolloutWarmsWholeCopies(t *testing.T) {
	ofVideoModel := rolloutOf("wide@bbbb", 2)
	ofVideoModel.Spec.GPUs = 16
	ofVideoModel.Spec.GPUsPerNode = 0
	ofVideoModel.Spec.LoadTogether = true
	for name, c := range map[string]struct {
		earlierGangs []int
		rollout      catalog.WarmTarget
	}{
		"of the most common size":  {[]int{8, 16, 16, 32}, rolloutOf("wide@bbbb", 2)},
		"without an earlier video": {nil, ofVideoModel},
	} {
		t.Run(name, func(t *testing.T) {
			w := togetherWorld(t, 1, 12, 0)
			for _, gpus := range c.earlierGangs {
				w.runTogether(gpus)
			}
			w.declareModels("", c.rollout)
			w.until(2, "two copies", func() bool { return w.core.View().Warmth("wide@bbbb") == catalog.Warmth{Ready: 2} })
			w.runFor(5 * time.Second)
			lanes := w.core.lanes.Count()
			spec := togetherSpec(16)
			spec.Model = "wide@bbbb"
			id := w.submit(spec)
			if !w.state(id).Placed() || w.core.lanes.Count() != lanes {
				t.Errorf("the gang is %s, and has opened %d lanes", w.state(id), w.core.lanes.Count()-lanes)
			}
		})
	}
}

func TestLoadTogether_EarlierGangOfOneMemberGetsARendezvous(t *testing.T) {
	w := togetherWorld(t, 1, 1, 0)
	id, _ := w.startGang(2, simSpec(8, 8))
	w.checkTogether(id)
}

package coordinator

import (
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/warmups"
	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/gang"
)

// startLoadCheck declares a rollout of versionB without warm lanes. template is empty for a model without videos.
func (w *world) startLoadCheck(template string) {
	target := rolloutOf(versionB, 1)
	target.Spec.Template = template
	target.Spec.LoadCheck = true
	target.Since = w.now.UnixMilli()
	w.declareModels(digestA, target)
}

func (w *world) awaitLoadCheck() (warmth catalog.Warmth) {
	w.t.Helper()
	w.until(2, "the end of the load check", func() bool {
		warmth = w.core.View().Warmth(versionB)
		return warmth.Ready > 0 || warmth.Broken != "" || warmth.NoRunner
	})
	return warmth
}

var simTemplate = simSpec(8, 8).Template

func TestLoadCheck_LoadsOnceEvenIfLanesDoNotStayOpen(t *testing.T) {
	w := minWarmWorld(t, 2, 0)
	w.laneIdle = 0
	w.failOver()
	w.startLoadCheck(simTemplate)
	w.runFor(warmups.Backoff / 2)
	if got, gangs := w.awaitLoadCheck(), w.warmupsIn(gang.Succeeded); got.Ready != 1 || len(gangs) != 1 {
		t.Errorf("got %+v after the gangs %v, want one load by one gang", got, gangs)
	}
}

func TestLoadCheck_BlamesTheModelOnlyForThisRollout(t *testing.T) {
	w := minWarmWorld(t, 2, 0)
	w.failsToLoad = func(*simKeeper) bool { return true }
	w.startLoadCheck(simTemplate)
	if got := w.awaitLoadCheck(); !strings.Contains(got.Broken, loadCrash) {
		t.Fatalf("got %+v, want the runner's reason", got)
	}

	w.failsToLoad = nil
	w.runFor(time.Second)
	w.startLoadCheck(simTemplate)
	if got := w.awaitLoadCheck(); got.Ready != 1 || got.Broken != "" {
		t.Errorf("a new rollout got %+v, want a new load", got)
	}
}

func TestLoadCheck_BlamesAnInvalidModel(t *testing.T) {
	for _, nodes := range []int{1, 2} {
		w := minWarmWorld(t, nodes, 0)
		w.failsToLoad = func(*simKeeper) bool { return true }
		w.reportsBadModel = true
		w.startLoadCheck(simTemplate)
		if got := w.awaitLoadCheck(); !strings.Contains(got.Broken, loadCrash) {
			t.Errorf("with %d nodes, got %+v, want the runner's reason", nodes, got)
		}
	}
}

func TestLoadCheck_FaultyNodeDoesNotCount(t *testing.T) {
	w := minWarmWorld(t, 2, 0)
	w.runSteps = 1 << 30
	busy, _ := w.startGang(2, simSpec(8, 8))
	healthy := w.core.gangs.Get(busy).Lanes()[0].Node()
	var faulty *simNode
	w.failsToLoad = func(k *simKeeper) bool {
		if k.node.id != healthy {
			faulty = k.node
		}
		return k.node == faulty
	}
	w.startLoadCheck(simTemplate)
	w.runFor(3 * time.Minute) // an ordinary gang would return to the faulty node after two
	w.send(msg.CancelRequest{ID: busy})
	if got := w.awaitLoadCheck(); got.Ready != 1 || got.Broken != "" || faulty == nil {
		t.Errorf("got %+v, want a load on the other node", got)
	}
}

func TestLoadCheck_GetsItsTurnOnAFullCluster(t *testing.T) {
	w := minWarmWorld(t, 1, 0)
	var last gang.ID
	for range 60 {
		spec := simSpec(4, 4)
		spec.Model = versionA
		last = w.submit(spec)
	}
	w.startLoadCheck(simTemplate)
	if got := w.awaitLoadCheck(); got.Ready != 1 || w.state(last) != gang.Queued {
		t.Errorf("got %+v when the last gang was %s, want a load while gangs still wait", got, w.state(last))
	}
}

func TestLoadCheck_UsesTheTemplateOfPastGangs(t *testing.T) {
	w := minWarmWorld(t, 2, 0)
	w.startLoadCheck("")
	if got := w.awaitLoadCheck(); !got.NoRunner {
		t.Errorf("without past gangs, got %+v, want nothing to load", got)
	}
	w.runAll(versionA, simSpec(8, 8))
	if got := w.awaitLoadCheck(); got.Ready != 1 {
		t.Errorf("after a gang, got %+v, want a load", got)
	}
}

func TestSuspectNode_IsUsedOnlyIfThereIsNoOther(t *testing.T) {
	for _, nodes := range []int{1, 2} {
		for _, refuse := range []bool{false, true} {
			w := minWarmWorld(t, nodes, 0)
			spec := simSpec(8, 8)
			first := w.submit(spec)
			w.await(first, gang.Succeeded)
			warmNode := w.core.gangs.Get(first).Attempts()[0].Members[0].Node

			spec.Suspect = &gang.SuspectNode{Node: warmNode, Refuse: refuse}
			second := w.submit(spec)
			w.await(second, gang.Succeeded)
			record := w.statusOf(w.core.gangs.Get(second), true).Record
			if onSuspect := record.Attempts[0].Members[0].Node == warmNode; onSuspect != (nodes == 1) {
				t.Errorf("%d nodes, refuse = %t: on the suspect node = %t", nodes, refuse, onSuspect)
			}
			if got := spec.Suspect.WasOnlyChoice(&record); got != (nodes == 1 && refuse) {
				t.Errorf("%d nodes, refuse = %t: WasOnlyChoice = %t", nodes, refuse, got)
			}
		}
	}
}

func TestSecondGang_TakesTheFirstOnesPlace(t *testing.T) {
	w := minWarmWorld(t, 1, 0)
	var ids []gang.ID
	for range 6 {
		ids = append(ids, w.submit(simSpec(8, 8)))
	}
	w.await(ids[0], gang.Succeeded)
	first := w.core.View().Statuses(ids[:1])[0]
	if len(first.Attempts) != 1 {
		t.Errorf("the video service would see the attempts %+v, want one", first.Attempts)
	}
	second := simSpec(8, 8)
	second.QueueOrder = first.Seq
	w.await(w.submit(second), gang.Succeeded)
	if state := w.state(ids[5]); state != gang.Queued {
		t.Errorf("the last of the earlier gangs is %s, want it still queued", state)
	}
}

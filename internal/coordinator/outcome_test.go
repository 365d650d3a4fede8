package coordinator

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/outcomes"
	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/gang"
)

// rolloutWorld is a cluster whose nodes have three versions of a model. version1 is current, and version2 is the candidate.
type rolloutWorld struct {
	parkWorld
	started int64
}

func newRolloutWorld(t *testing.T) *rolloutWorld {
	w := &rolloutWorld{parkWorld: parkWorld{world: modelWorld(t, 2)}}
	w.reportCached(version1, version2, version3)
	w.beginRollout()
	return w
}

func (w *rolloutWorld) beginRollout() {
	w.tickFor(time.Second)
	w.started = w.now.UnixMilli()
	w.declareRollout(catalog.Rollout{Digest: fullDigest(version2), Phase: catalog.Serving, Started: w.started})
}

func (w *rolloutWorld) declareRollout(r catalog.Rollout) {
	versions := []catalog.Version{{Digest: fullDigest(version1)}, {Digest: fullDigest(version2)}, {Digest: fullDigest(version3)}}
	m := catalog.Model{Name: "v", Current: fullDigest(version1), Versions: versions, Rollout: r}
	w.send(msg.ModelsDeclared{Declaration: catalog.Declaration{Models: []catalog.Model{m}}})
}

func (w *rolloutWorld) resultsOf(version string) catalog.Results {
	return w.core.View().RolloutResults("v", w.started)[fullDigest(version)]
}

func TestRolloutResults_CountEachGangOnceAcrossFailovers(t *testing.T) {
	w := newRolloutWorld(t)
	w.await(w.submit(modelSpec(version1)), gang.Succeeded)
	for i := range 3 {
		id, _ := w.startGang(2, modelSpec(version2))
		if i == 1 {
			w.until(2, "the run has ended", func() bool { return w.state(id) != gang.Running })
		}
		w.failOver() // the new leader counts before the registry has declared anything
		w.reportCached(version1, version2)
		w.await(id, gang.Succeeded)
	}
	w.declareRollout(catalog.Rollout{Digest: fullDigest(version2), Phase: catalog.Halted, Started: w.started})
	if current, candidate := w.resultsOf(version1), w.resultsOf(version2); current.Requests() != 1 || candidate.Requests() != 3 || candidate.Succeeded != 3 {
		t.Errorf("the results are %+v and %+v, want 1 and 3 successes", current, candidate)
	}
}

func TestRolloutResults_CountOnlyUsersGangsOfThisRollout(t *testing.T) {
	w := newRolloutWorld(t)
	w.await(w.submit(modelSpec(version2)), gang.Succeeded)
	earlier := w.submit(modelSpec(version2))
	w.beginRollout()
	w.await(earlier, gang.Succeeded)

	warmup := modelSpec(version2)
	warmup.Warmup = true
	ofVideo := modelSpec(version2)
	ofVideo.Video = "video_0123456789abcdefghijklmnop"
	for _, spec := range []gang.Spec{warmup, ofVideo, modelSpec(version3)} {
		w.await(w.submit(spec), gang.Succeeded)
	}
	cancelled := w.submit(modelSpec(version2))
	w.send(msg.CancelRequest{ID: cancelled, Reply: 1000})
	w.await(cancelled, gang.Cancelled)
	for _, version := range []string{version1, version2, version3} {
		if got := w.resultsOf(version); got.Requests() != 0 {
			t.Errorf("%s has the results %+v, want none", version, got)
		}
	}

	w.declareRollout(catalog.Rollout{})
	if slices.ContainsFunc(slices.Collect(maps.Keys(w.kv)), func(key string) bool { return strings.HasPrefix(key, outcomes.Prefix) }) {
		t.Error("the counts are still stored after the end of the rollout")
	}
}

func TestRolloutResults_NameTheCauseOfAFailure(t *testing.T) {
	for cause, fail := range map[string]func(*rolloutWorld, gang.Spec) gang.ID{
		catalog.CauseProgramFailed: func(w *rolloutWorld, spec gang.Spec) gang.ID {
			id, keepers := w.startGang(2, spec)
			w.send(exitOf(keepers[0], 1))
			return id
		},
		catalog.CauseInvalidRequest: func(w *rolloutWorld, spec gang.Spec) gang.ID {
			id, keepers := w.startGang(2, spec)
			w.send(msg.KeeperError{Keeper: keepers[0].id(), Run: keepers[0].run, Class: "bad_params", Refusal: true})
			return id
		},
		catalog.CauseLoadFailed: func(w *rolloutWorld, spec gang.Spec) gang.ID {
			id := w.submit(spec)
			g := w.core.gangs.Get(id)
			w.until(2, "admission", func() bool { return g.Times().Admitted != 0 })
			w.send(msg.KeeperRankExit{Keeper: g.Lanes()[0].Keeper(), Run: g.Run(), ExitCode: 1})
			return id
		},
		catalog.CauseTimeLimit: func(w *rolloutWorld, spec gang.Spec) gang.ID {
			spec.MaxRun = 2 * time.Second
			return w.submit(spec)
		},
		catalog.CauseInfrastructure: func(w *rolloutWorld, spec gang.Spec) gang.ID {
			id, keepers := w.startGang(2, spec)
			gpus := keepers[0].node.gpus()
			gpus[0].Healthy = false
			gpus[0].Failed = true
			w.send(msg.Inventory{GPUs: gpus})
			return id
		},
	} {
		t.Run(cause, func(t *testing.T) {
			w := newRolloutWorld(t)
			w.runSteps = 1_000_000
			spec := modelSpec(version2)
			spec.InfraRetries = 0
			w.await(fail(w, spec), gang.Failed)
			if got := w.resultsOf(version2); got.Requests() != 1 || got.Failed[cause] != 1 {
				t.Errorf("the results are %+v, want one failure with this cause", got)
			}
		})
	}
}

func TestRolloutResults_TimeAStepWithoutTheLoad(t *testing.T) {
	w := newRolloutWorld(t)
	id := w.startCold(modelSpec(version2))
	w.await(id, gang.Succeeded)
	times := w.core.gangs.Get(id).Times()
	want := catalog.Timing{Work: float64(w.runSteps), GPUMillis: 8 * (times.Ended - times.Started)}
	got := w.resultsOf(version2).Steps
	if roundingError := max(got.GPUMillis-want.GPUMillis, want.GPUMillis-got.GPUMillis); got.Work != want.Work || roundingError > 8 {
		t.Errorf("the timing is %+v, want %+v", got, want)
	}
}

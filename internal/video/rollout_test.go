package video

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/gang"
)

// onCandidate returns a renderer's rule under which only the candidate is faulty.
func onCandidate(end ending) func(attempt) ending {
	return func(a attempt) ending {
		if a.candidate {
			return end
		}
		return good
	}
}

// requireGoodVideos checks that every customer's video has succeeded on the given version, without a trace of a fault.
func (w *rolloutWorld) requireGoodVideos(want gang.Pin) {
	w.t.Helper()
	for _, id := range w.videos {
		r := w.lastWritten[id]
		if r.State != Succeeded || r.weights() != want || len(r.Warnings) > 0 || !strings.Contains(r.Files.Video.Key, string(r.GangID())) {
			w.t.Fatalf("want a good video of %s, got %s", want, gang.Encode(r))
		}
		for _, verdict := range r.Verdicts {
			if verdict.Flagged {
				w.t.Fatalf("%s keeps the verdict on a discarded render", id)
			}
		}
	}
}

func TestRollout_BrokenCandidateHaltsAndFailsNoVideo(t *testing.T) {
	for _, end := range []ending{crashes, refuses, black, darkens, blocked} {
		for _, size := range []struct{ nodes, tenants int }{{1, 1}, {1, 3}, {4, 1}, {4, 3}} {
			t.Run(fmt.Sprintf("%s with %+v", end, size), func(t *testing.T) {
				for seed := range uint64(2) {
					w := newRolloutWorld(t, seed, size.nodes, onCandidate(end))
					w.failOverAtRandom()
					for i := range 20 {
						w.send(fmt.Sprint("tenant-", i%size.tenants), "a sea")
					}
					w.finish()
					w.requireGoodVideos(currentPin)
					if w.whyBroken() == "" {
						t.Errorf("seed %d: the rollout did not halt: %s", seed, w.kv[trialKey("clip")])
					}
				}
			})
		}
	}
}

func TestRollout_HaltsIfSomePromptsFailForSeveralTenants(t *testing.T) {
	w := newRolloutWorld(t, 1, 4, func(a attempt) ending {
		if a.candidate && strings.Contains(a.params, "storm") {
			return black
		}
		return good
	})
	for i := range 120 {
		w.send(fmt.Sprint("tenant-", w.random.IntN(3)), []string{"a sea", "a sea", "a storm"}[i%3])
	}
	w.finish()
	if w.whyBroken() == "" {
		t.Errorf("the rollout did not halt: %s", w.kv[trialKey("clip")])
	}
}

func TestRollout_HealthyCandidateSurvivesBadRequestsAndADyingNode(t *testing.T) {
	for seed := range uint64(100) {
		random := rand.New(rand.NewPCG(seed, 1))
		dying := fmt.Sprint("node-", seed%2*3) // the node of the candidate's lane, or of the current version's
		symptoms := [][]ending{{black}, {crashes}, {nodeDies}, {good, black, crashes, nodeDies}}[seed/2%4]
		w := newRolloutWorld(t, seed, 4, func(a attempt) ending {
			switch {
			case strings.Contains(a.params, "invalid"):
				return refuses
			case a.node == dying:
				return symptoms[random.IntN(len(symptoms))]
			}
			return good
		})
		for range 30 {
			prompt := "a sea"
			if random.IntN(5) == 0 {
				prompt = "invalid"
			}
			w.send(fmt.Sprint("tenant-", random.IntN(3)), prompt)
		}
		w.finish()
		if why := w.whyBroken(); why != "" {
			t.Errorf("seed %d: the rollout halted: %s", seed, why)
		}
	}
}

func TestRollout_OneTenantCannotHaltIt(t *testing.T) {
	for _, nodes := range []int{1, 4} {
		w := newRolloutWorld(t, 1, nodes, func(a attempt) ending {
			if a.candidate && a.tenant == "unlucky" {
				return crashes
			}
			return good
		})
		for range 64 {
			w.send("unlucky", "a sea")
		}
		w.finish()
		w.requireGoodVideos(currentPin)
		if why := w.whyBroken(); why != "" {
			t.Errorf("the rollout halted: %s", why)
		}
		if tests := len(w.lastWritten) - len(w.videos); tests == 0 || tests > 15 {
			t.Errorf("32 regressions caused %d test videos, want a round for each doubling", tests)
		}
	}
}

func TestRollout_NamedVersionHasNoFallback(t *testing.T) {
	w := newRolloutWorld(t, 1, 4, onCandidate(black))
	for i := range 20 {
		r := request(fmt.Sprint("tenant-", i%3), fmt.Sprint(i), nil)
		route(&r, true)
		r.Rollout.Assignment = catalog.Assignment{Started: rolloutStarted, Named: true}
		w.runUntil(w.mustCreate(r), Failed)
	}
	want := map[string]catalog.Results{candidatePin.Digest: {Failed: map[string]int64{CodeInvalidOutput: 20}}}
	if got := w.machine.RolloutResults("clip", rolloutStarted); !reflect.DeepEqual(got, want) || w.whyBroken() != "" {
		t.Errorf("the results are %+v, want %+v; the reason to halt is %q, want none", got, want, w.whyBroken())
	}
}

func TestRollout_CountsEachRenderOnceAcrossFailovers(t *testing.T) {
	w := newRolloutWorld(t, 1, 4, func(a attempt) ending {
		for _, end := range []ending{crashes, blocked, nodeDies} {
			if a.candidate && strings.Contains(a.params, string(end)) {
				return end
			}
		}
		return good
	})
	w.failOverAtRandom()
	for _, prompt := range []ending{"a sea", "a sea", crashes, blocked, nodeDies, nodeDies} {
		w.send("a tenant", string(prompt))
		w.send("a tenant", string(prompt))
	}
	w.finish()
	work := w.lastWritten[w.videos[0]].Plan.work()
	got := w.machine.RolloutResults("clip", rolloutStarted)
	want := catalog.Results{
		Succeeded: 2, Failed: map[string]int64{CodeGeneration: 1, CodeInfrastructure: 2}, Blocked: 1, RenderedAgain: 4,
		Videos: catalog.Timing{Work: 2 * work, GPUMillis: 2000},
	}
	if !reflect.DeepEqual(got[candidatePin.Digest], want) || got[currentPin.Digest].Succeeded != 10 {
		t.Errorf("the results are %+v, want %+v for the candidate and 10 successes for the current version", got, want)
	}
	if got := w.machine.RolloutResults("clip", rolloutStarted+1); got != nil {
		t.Errorf("a later rollout starts with the results %+v", got)
	}
}

func TestRollout_HaltWithdrawsWaitingVideos(t *testing.T) {
	w := newRolloutWorld(t, 1, 4, onCandidate(crashes))
	waiting := request("patient", "waiting", nil)
	route(&waiting, true)
	w.runUntil(w.mustCreate(waiting), Scheduled)
	w.runTask(0)
	w.reportGangChange()
	if got := w.machine.Pinned(currentPin.Digest); got != 1 {
		t.Errorf("%d videos keep the fallback in the registry, want 1", got)
	}

	// Hide the gang from the simulated scheduler, so that it stays queued until the rollout has halted.
	queued := w.gangs[waiting.ID.GangID()]
	delete(w.gangs, queued.ID)
	for w.whyBroken() == "" {
		r := request("other", fmt.Sprint(len(w.lastWritten)), nil)
		route(&r, true)
		w.mustCreate(r)
		w.settle()
	}
	w.gangs[queued.ID] = queued
	w.videos = []ID{waiting.ID}
	w.tick(0)
	w.finish()
	w.requireGoodVideos(currentPin)
	if queued.State != gang.Cancelled || queued.Attempt != 0 {
		t.Errorf("the waiting video's first gang is %s after %d attempts, want it cancelled before it ran", queued.State, queued.Attempt)
	}
}

func TestRollout_CancelledSecondRenderIsNotChargedForTheFirst(t *testing.T) {
	w := newRolloutWorld(t, 1, 4, onCandidate(black))
	r := request("a tenant", "1", nil)
	route(&r, true)
	w.runUntil(w.mustCreate(r), Validating)
	w.runUntil(r.ID, Scheduled)
	w.cancel(r.ID)
	w.finish()
	if got := w.lastWritten[r.ID]; got.State != Cancelled || got.Cost != 0 {
		t.Errorf("the video is %s and costs %s, want it cancelled and free", got.State, got.Cost)
	}
}

func TestRollout_HungCandidateLeavesTimeForTheFallback(t *testing.T) {
	r := request("a tenant", "1", func(r *Request) { r.DeadlineSeconds = 1770 })
	for toCandidate, want := range map[bool]time.Duration{true: 590 * time.Second, false: 0} {
		route(&r, toCandidate)
		spec, err := r.Spec()
		if err != nil || spec.Timeouts != (gang.HangTimeouts{Start: want, Step: want, Finish: want}) {
			t.Errorf("on the candidate = %t: the timeouts are %+v, %v; want %s", toCandidate, spec.Timeouts, err, want)
		}
	}
}

func TestRollout_BadRequestsAtFullTrafficNeitherCauseNorPreventAHalt(t *testing.T) {
	for end, wantHalt := range map[ending]bool{good: false, crashes: true} {
		w := newRolloutWorld(t, 1, 4, func(a attempt) ending {
			if strings.Contains(a.params, "invalid") {
				return refuses
			}
			return onCandidate(end)(a)
		})
		for i := range 50 {
			prompt := map[bool]string{true: "invalid", false: "a sea"}[i < 40]
			r := request("a tenant", fmt.Sprint(i), func(r *Request) { r.Prompt = prompt })
			route(&r, true)
			w.mustCreate(r)
			w.settle()
		}
		if halted := w.whyBroken() != ""; halted != wantHalt {
			t.Errorf("a candidate that %q: halted = %t, want %t", end, halted, wantHalt)
		}
	}
}

func TestRollout_BacklogLeavesABrokenCandidateDuringTheNextRollout(t *testing.T) {
	w := newRolloutWorld(t, 1, 4, onCandidate(black))
	w.cfg.Limits = map[string]Limits{"a tenant": {Active: 1}}
	w.restart()
	for i := range 20 {
		r := request("a tenant", fmt.Sprint(i), nil)
		route(&r, true)
		w.videos = append(w.videos, w.mustCreate(r))
	}
	for w.whyBroken() == "" && w.advance() {
	}
	w.tick(0)
	next := request("other", "1", nil)
	route(&next, false)
	next.Rollout.Started++
	w.mustCreate(next)
	w.finish()
	w.requireGoodVideos(currentPin)
	if g := w.gangs[w.videos[19].GangID()]; g != nil {
		t.Errorf("the last video had a gang on the candidate: %+v", g.Record)
	}
}

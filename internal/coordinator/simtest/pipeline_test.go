package simtest

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// pipeline is a submission that its user repeats until it is accepted.
type pipeline struct {
	specs    []gang.Spec
	replies  []int
	accepted bool
}

// pipelineGraph lists the stages that each stage must wait for. It is written out by hand, so that it does not depend
// on how gangd resolves references.
var pipelineGraph = map[string][]string{
	"refine-0": {"draft-0"}, "refine-2": {"draft-2"},
	"join":    {"refine-0", "refine-2"},
	"cleanup": {"join", "draft-0", "draft-1", "draft-2", "draft-3"},
}

const parallelDrafts = 2

// newPipeline returns a pipeline whose params are so large that it needs several transactions. Its stages are named pN-STAGE.
func (u *users) newPipeline() *pipeline {
	tag := fmt.Sprintf("p%d-", len(u.pipelines))
	stage := func(name, array string, after ...gang.Dependency) gang.Spec {
		s := u.anyGang().spec
		s.Name = tag + name
		s.Template = "ddim"
		s.Tenant = "a"
		s.Array = array
		s.After = after
		s.Submission = &gang.Submission{Key: tag}
		return s
	}
	p := &pipeline{specs: []gang.Spec{
		stage("cleanup", "", gang.Dependency{Gang: tag + "join", AnyOutcome: true}, gang.Dependency{Gang: tag + "draft", AnyOutcome: true}),
		stage("draft", fmt.Sprint("0-3%", parallelDrafts)),
		stage("refine", "0,2", gang.Dependency{Gang: tag + "draft[i]", Input: "in"}),
		stage("join", "", gang.Dependency{Gang: tag + "refine", Input: "in"}),
	}}
	for i := range p.specs[:3] {
		p.specs[i].Params = fmt.Appendf(nil, `{"steps":%d,"pad":"%060000d"}`, 3+u.w.rng.IntN(10), 0)
	}
	u.pipelines = append(u.pipelines, p)
	return p
}

func (u *users) submitPipeline(p *pipeline) {
	if p.accepted {
		return
	}
	w := u.w
	w.after(time.Second, func() { u.submitPipeline(p) })
	t := w.leader()
	if t == nil {
		return
	}
	u.requests++
	p.replies = append(p.replies, u.requests)
	t.observe(msg.SubmitRequest{Specs: p.specs, Templates: map[string]msg.Template{"ddim": w.template("ddim", w.nomad.version)}, Reply: u.requests})
}

func (u *users) pipelineAnswered(a msg.Answer) {
	for _, p := range u.pipelines {
		if p.accepted || !slices.Contains(p.replies, a.Reply) {
			continue
		}
		p.accepted = a.Err == nil || errors.Is(a.Err, gang.ErrTerminal)
		for _, s := range a.Statuses {
			u.gangs[s.ID] = &userGang{spec: *s.Spec}
		}
	}
}

// interruptSubmission often kills a leader between the transactions of a submission.
func (w *world) interruptSubmission(key string) {
	if strings.HasPrefix(key, prefix+"submitting/") && w.store.value(key) != nil && w.rng.IntN(2) == 0 {
		w.counts["submissions interrupted"]++
		w.writing.after(0, w.writing.crash)
	}
}

// stagesOf returns the stage of a gang, and all durable gangs of its pipeline by stage.
func (w *world) stagesOf(id gang.ID) (string, map[string]gang.Record) {
	split := func(id gang.ID) (string, string) {
		tag, stage, _ := strings.Cut(strings.TrimSuffix(string(id), "-"+id.Suffix()), "-")
		return tag, stage
	}
	tag, own := split(id)
	ids := slices.Collect(maps.Keys(w.ended))
	for key := range w.store.pairs {
		if name, is := strings.CutPrefix(key, prefix+"gangs/"); is && w.ended[gang.ID(name)] == "" {
			ids = append(ids, gang.ID(name))
		}
	}
	stages := make(map[string]gang.Record)
	for _, other := range ids {
		if of, stage := split(other); of == tag {
			if _, twice := stages[stage]; twice {
				w.failf("pipeline %s was accepted twice", tag)
			}
			stages[stage] = w.blobs.latestRecord(other)
		}
	}
	return own, stages
}

func (w *world) inPipeline(id gang.ID) bool { return len(w.users.pipelines) > 0 && id[0] == 'p' }

// checkPlacement checks that a pipeline's gang holds GPUs only if the whole pipeline is durable, its dependencies
// have durably ended as required, and its array is within its limit.
func (w *world) checkPlacement(id gang.ID, state gang.State) {
	if !w.inPipeline(id) || state != gang.Launching {
		return
	}
	own, stages := w.stagesOf(id)
	if len(stages) != gang.CountGangs(w.users.pipelines[0].specs) {
		w.failf("%s is placed, but its pipeline has only %d gangs", id, len(stages))
	}
	for _, stage := range pipelineGraph[own] {
		if s := stages[stage].State; !s.Terminal() || s != gang.Succeeded && own != "cleanup" {
			w.failf("%s is placed while %s is %s", id, stage, s)
		}
	}
	maps.DeleteFunc(stages, func(stage string, r gang.Record) bool { return !strings.HasPrefix(stage, "draft") || !r.State.Placed() })
	if len(stages) > parallelDrafts {
		w.failf("%d drafts are placed with %s", len(stages), id)
	}
}

// checkInputs checks that ranks receive exactly the published results of their dependencies.
func (w *world) checkInputs(run *linkpb.Run) {
	id := gang.ID(run.GetGang())
	if !w.inPipeline(id) || strings.Contains(run.GetGang(), "cleanup") {
		return
	}
	var got gang.PipelineRun
	w.must(json.Unmarshal(run.GetPipeline(), &got))
	own, stages := w.stagesOf(id)
	if !slices.EqualFunc(got.Inputs["in"], pipelineGraph[own], func(part gang.InputPart, stage string) bool {
		return part.Key == w.blobs.results[stages[stage].ID].Artifact.Key
	}) {
		w.failf("%s runs with the inputs %+v", id, got.Inputs)
	}
	w.counts["inputs passed on"] += len(got.Inputs["in"])
}

// allowDependentCancels allows the dependents of a canceled gang to be canceled.
func (w *world) allowDependentCancels() {
	for id, submitted := range w.users.gangs {
		if !w.inPipeline(id) {
			continue
		}
		own, stages := w.stagesOf(id)
		if own != "cleanup" && slices.ContainsFunc(pipelineGraph[own], func(stage string) bool { return stages[stage].State == gang.Cancelled }) {
			submitted.cancelled = true
			w.counts["dependants cancelled"]++
		}
	}
}

func (w *world) simulatePipelines() string {
	return w.catchViolation(func() {
		for range 2 {
			w.users.submitPipeline(w.users.newPipeline())
			w.runWorkload(1, 4+w.rng.IntN(10))
			w.users.cancel()
		}
		w.stopFaults()
		for limit := w.now.Add(time.Hour); slices.ContainsFunc(w.users.pipelines, func(p *pipeline) bool { return !p.accepted }); w.runFor(time.Second) {
			if w.now.After(limit) {
				w.failf("a pipeline is never accepted")
			}
		}
		w.runUntilIdle(2 * time.Hour)
		w.allowDependentCancels()
		w.checkEnds()
	})
}

var pipelineSeeds = flag.Uint64("drill.pipelines", 20, "drill: number of seeds for pipelines")

func TestPipelines_RunInOrder(t *testing.T) {
	if *seedFlag != 0 {
		replaySeed(t, (*world).simulatePipelines)
		return
	}
	counts := map[string]int{"submissions interrupted": 0, "inputs passed on": 0, "dependants cancelled": 0, "archived": 0}
	for seed := uint64(1); seed <= *pipelineSeeds; seed++ {
		w := newWorld(seed, mutation{})
		if violated := w.simulatePipelines(); violated != "" {
			t.Fatalf("%s\n%.20000s\nreproduce it with -drill.seed=%d", violated, w.trace.tail(), seed)
		}
		for what := range counts {
			counts[what] += w.counts[what]
		}
	}
	t.Log(counts)
	if slices.Contains(slices.Collect(maps.Values(counts)), 0) {
		t.Error("a counted case never occurred; see the counts above")
	}
}

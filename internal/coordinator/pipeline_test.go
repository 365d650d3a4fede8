package coordinator

import (
	"bytes"
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

func stageSpec(name, array string, after ...gang.Dependency) gang.Spec {
	s := simSpec(1, 1)
	s.Name = name
	s.Array = array
	s.After = after
	return s
}

func (w *world) trySubmit(specs ...gang.Spec) msg.Answer {
	reply := len(w.answers) + 1
	w.send(msg.SubmitRequest{Specs: specs, Templates: map[string]msg.Template{"ddim": {Version: w.version}}, Archived: w.archived, Reply: reply})
	return w.answers[reply]
}

func (w *world) submitAll(specs ...gang.Spec) (ids []gang.ID) {
	w.t.Helper()
	a := w.trySubmit(specs...)
	w.must(a.Err)
	for _, s := range a.Statuses {
		ids = append(ids, s.ID)
	}
	return ids
}

func (w *world) awaitSuccess(id gang.ID) {
	w.t.Helper()
	w.until(2, "success of "+string(id), func() bool { return w.ended[id] == gang.Succeeded })
}

func TestBlockedGangs_AreUnknownToTheScheduler(t *testing.T) {
	w := twoFinishedWorld(t, 1)
	ids := w.submitAll(stageSpec("draft", "0-1%1"), stageSpec("last", "", gang.Dependency{Gang: "draft"}))
	for range 2 {
		_, engine := w.core.Engine()
		for id, code := range map[gang.ID]client.WaitCode{ids[0]: "", ids[1]: client.WaitArrayLimit, ids[2]: client.WaitDependency} {
			s := w.core.View().Gang(id)
			known := bytes.Contains(gang.Encode(engine), []byte(id))
			if s.Code != code || known != (code == "") {
				t.Errorf("%s has code %q; known to the engine: %v", id, s.Code, known)
			}
		}
		w.failOver()
	}
	w.awaitSuccess(ids[2])
	for key, value := range w.kv {
		if !bytes.HasPrefix(value, []byte(`{"v":1,`)) {
			t.Errorf("%s still keeps older agents from leading: %s", key, value)
		}
	}
}

func TestBlockedGangs_AreNoAutoscalingDemand(t *testing.T) {
	w := poolWorld(t, onDemandPool())
	first := stageSpec("first", "0-3%1")
	last := stageSpec("last", "", gang.Dependency{Gang: "first"})
	first.GPUs = 8
	first.GPUsPerNode = 8
	last.GPUs = 32
	last.GPUsPerNode = 8
	ids := w.submitAll(first, last)
	w.awaitWanted("demand", 1)
	w.addNodes("demand", 1)
	w.until(2, "the end of the array", func() bool {
		done := w.ended[ids[3]] != ""
		if wanted := w.pool("demand").Wanted; wanted > 1 && !done {
			t.Fatalf("%d nodes are wanted", wanted)
		}
		return done
	})
	w.awaitWanted("demand", 4)
}

func TestDependency_WithoutSuccessEndsItsDependents(t *testing.T) {
	for _, outcome := range []gang.State{gang.Failed, gang.Cancelled} {
		w := warmWorld(t, 2, 2, 2)
		first := stageSpec("a", "0-1")
		if outcome == gang.Failed {
			first.MaxRun = time.Millisecond
			w.runSteps = 100
		}
		ids := w.submitAll(first, stageSpec("b", "", gang.Dependency{Gang: "a"}), stageSpec("c", "", gang.Dependency{Gang: "b"}),
			stageSpec("cleanup", "", gang.Dependency{Gang: "c", AnyOutcome: true}))
		if outcome == gang.Cancelled {
			w.send(msg.CancelRequest{ID: ids[1]})
		}
		w.awaitSuccess(ids[4])
		late := w.submitAll(stageSpec("late", "", gang.Dependency{Gang: string(ids[3])}))[0]
		for id, cause := range map[gang.ID]gang.ID{ids[2]: "dependency a-", ids[3]: ids[2], late: ids[3]} {
			if s := w.core.View().Gang(id); s.State != outcome || s.Attempt != 0 || !strings.Contains(s.Why, string(cause)) {
				t.Errorf("%s is %s after %d attempts: %s; want %s", id, s.State, s.Attempt, s.Why, outcome)
			}
		}
	}
}

func TestDependent_FailsWithoutItsInput(t *testing.T) {
	for _, wantReason := range []string{"left no thumbnail", "missing or corrupt"} {
		w := warmWorld(t, 3, 2, 2)
		ids := w.submitAll(stageSpec("a", "0-1%1"), stageSpec("b", "", gang.Dependency{Gang: "a", Input: "image", Thumbnail: true}))
		if wantReason == "missing or corrupt" {
			w.kv[gang.RecordKey(ids[1])] = []byte("{")
			w.failOver()
		}
		w.until(2, "failure", func() bool { return w.ended[ids[2]] == gang.Failed })
		if s := w.core.View().Gang(ids[2]); s.Attempt != 0 || !strings.Contains(s.Why, wantReason) {
			t.Errorf("attempt %d: %s", s.Attempt, s.Why)
		}
	}
}

func TestArray_HoldReleaseAndCancel(t *testing.T) {
	w := warmWorld(t, 4, 2, 2)
	w.submit(simSpec(16, 8))
	ids := w.submitAll(stageSpec("a", "0-3%1"))
	array := w.core.gangs.Get(ids[0]).Array().ID
	w.send(msg.ArrayRequest{ID: array, Action: gang.HoldArray})
	w.send(msg.HoldRequest{ID: ids[2]})
	w.awaitSuccess(ids[2]) // the held first element gave up its slot
	w.send(msg.ArrayRequest{ID: array, Action: gang.ReleaseArray})
	w.send(msg.ArrayRequest{ID: array, Action: gang.CancelArray})
	w.until(2, "the end", func() bool { return ganginfo.ArrayState(w.core.View().Group(array)) == gang.Cancelled })
	for i, attempts := range []int{1, 0, 1, 0} {
		if s := w.core.View().Gang(ids[i]); s.Attempt != attempts || (s.State == gang.Succeeded) != (i == 2) {
			t.Errorf("%s is %s after %d attempts", s.ID, s.State, s.Attempt)
		}
	}
}

func TestSubmit_IsAtomicAcrossAFailover(t *testing.T) {
	specs := []gang.Spec{stageSpec("last", "", gang.Dependency{Gang: "draft"}), stageSpec("draft", "1-120%1")}
	specs[1].Params = []byte(`{"prompt":"` + strings.Repeat("x", 5000) + `"}`)
	outcomes := make(map[int]int)
	for committed, total := 0, 1; committed <= total; committed++ {
		w := warmWorld(t, 5, 2, 2)
		specs[0].Submission = &gang.Submission{Key: "k"}
		specs[1].Submission = specs[0].Submission
		batches := w.core.Step(w.now, msg.SubmitRequest{Specs: specs}).Batches
		total = len(batches)
		for _, b := range batches[:committed] {
			w.commit(b)
		}
		w.failOver()
		outcomes[w.gangRecordCount()]++
		if w.gangRecordCount() == 0 && len(w.kv) > 0 {
			t.Errorf("the rollback left %v", step.SortedKeys(w.kv))
		}
		if ids := w.submitAll(specs...); len(ids) != 121 || w.gangRecordCount() != 121 {
			t.Errorf("after %d transactions, the retry returns %d gangs of %d", committed, len(ids), w.gangRecordCount())
		}
	}
	if len(outcomes) != 2 || outcomes[0] < 5 || outcomes[121] == 0 {
		t.Errorf("failovers counted by the number of surviving gangs = %v, want only 0 or all 121 gangs", outcomes)
	}
}

// submitHeldDependent submits a gang that takes the outputs of dependency as an input, and holds it.
func (w *world) submitHeldDependent(dependency gang.ID) gang.ID {
	id := w.submitAll(stageSpec("last", "", gang.Dependency{Gang: string(dependency), Input: "x"}, gang.Dependency{Gang: "gate"}), stageSpec("gate", ""))[0]
	w.send(msg.HoldRequest{ID: id, Held: true})
	return id
}

func TestOutputs_AreKeptWhileADependentNeedsThem(t *testing.T) {
	for name, reached := range map[string]func(*world, gang.ID) bool{
		"in Consul":      func(*world, gang.ID) bool { return true },
		"being archived": func(w *world, id gang.ID) bool { return w.archived[id].ID == id },
		"archived":       func(w *world, id gang.ID) bool { return w.state(id) == "" },
	} {
		t.Run(name, func(t *testing.T) {
			w := twoFinishedWorld(t, 6)
			ids := w.submitAll(stageSpec("a", "0-3%1"))
			array := w.core.gangs.Get(ids[0]).Array().ID
			w.until(2, name, func() bool { return reached(w, ids[0]) })
			last := w.submitHeldDependent(array)
			w.awaitSuccess(ids[3])
			w.runToSuccess(3)
			w.failOver()
			w.runToSuccess(1)
			if parts := w.core.gangs.PipelineRun(w.core.gangs.Get(last)).Inputs["x"]; len(parts) != 4 || parts[0].Element != "0" {
				t.Fatalf("inputs: %+v", parts)
			}
			if err := w.core.retention.ArchiveNow(ids[0]); !errors.Is(err, gang.ErrInUse) || !w.core.View().References().Gangs[ids[0]] {
				t.Error("the output may expire")
			}
			w.send(msg.HoldRequest{ID: last})
			w.awaitSuccess(last)
			w.until(2, "archiving", func() bool { return w.gangRecordCount() == 2 })
			if w.sizeOf("gangs.pipelineIndex.")+w.sizeOf("gangs.keptGangs.") > 0 {
				t.Errorf("left over: %v", sizes(w.core))
			}
		})
	}
}

func TestDependency_OfAnotherTenantLooksUnknown(t *testing.T) {
	w := twoFinishedWorld(t, 7)
	ids := w.runToSuccess(3)
	w.until(2, "archiving", func() bool { return w.state(ids[0]) == "" })
	element := w.submitAll(stageSpec("a", "0-1"))[0]
	before := maps.Clone(w.kv)
	refusal := func(tenant string, id gang.ID) string {
		spec := stageSpec("b", "", gang.Dependency{Gang: string(id)})
		spec.Tenant = tenant
		err := w.trySubmit(spec).Err
		if !errors.As(err, new(*gang.RefusedError)) || !maps.EqualFunc(before, w.kv, bytes.Equal) {
			t.Fatalf("%s after %s: %v", tenant, id, err)
		}
		return strings.ReplaceAll(err.Error(), string(id), "ID")
	}
	for _, id := range append(ids, element, w.core.gangs.Get(element).Array().ID) {
		if got, want := refusal("a", id), refusal("a", "none-00000000"); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestArray_ElementsCountAgainstTheLimits(t *testing.T) {
	spec := stageSpec("a", "0-1023%1")
	if err := twoFinishedWorld(t, 8).trySubmit(spec).Err; !errors.Is(err, gang.ErrOverloaded) {
		t.Errorf("limits.queue: %v", err)
	}
	if err := gangs.CheckSize(slices.Repeat([]gang.Spec{spec}, 4)); err != nil {
		t.Errorf("the largest submission: %v", err)
	}
	spec.Params = []byte(`{"a":"` + strings.Repeat("x", 9000) + `"}`)
	if gangs.CheckSize([]gang.Spec{spec}) == nil {
		t.Error("9 MB of params are accepted")
	}
}

func TestArray_BurstOfEndedElementsWaitsForTheArchive(t *testing.T) {
	w := twoFinishedWorld(t, 9)
	w.core.cfg.MaxQueue = 100_000
	cancelled := w.submit(simSpec(1, 1))
	w.send(msg.CancelRequest{ID: cancelled})
	w.until(2, "the end", func() bool { return w.ended[cancelled] != "" })
	for range maxArchiving/1000 + 1 {
		w.core.Step(w.now, msg.SubmitRequest{Specs: []gang.Spec{stageSpec("a", "1-1000", gang.Dependency{Gang: string(cancelled)})}})
	}
	w.send(msg.Tick{})
	if n := w.core.View().GangsByState()[gang.Cancelled]; n != maxArchiving/1000*1000+1001 {
		t.Errorf("%d gangs are left", n)
	}
}

func TestAfterAny_PassesOnlyTheInputsOfElementsThatSucceeded(t *testing.T) {
	w := warmWorld(t, 2, 2, 2)
	ended := gang.Dependency{Gang: "a", AnyOutcome: true}
	ids := w.submitAll(stageSpec("a", "0-2%1"),
		stageSpec("some", "", gang.Dependency{Gang: "a", Input: "runs"}, ended),
		stageSpec("none", "", ended, gang.Dependency{Gang: "a[1]", Input: "runs"}),
		stageSpec("strict", "", gang.Dependency{Gang: "a", Input: "runs"}, gang.Dependency{Gang: "some", AnyOutcome: true}))
	w.send(msg.CancelRequest{ID: ids[1]})
	w.failOver()
	for id, want := range map[gang.ID][]string{ids[3]: {"0", "2"}, ids[4]: nil} {
		w.awaitSuccess(id)
		parts, exists := w.core.gangs.PipelineRun(w.core.gangs.Get(id)).Inputs["runs"]
		var elements []string
		for _, part := range parts {
			elements = append(elements, part.Element)
		}
		if !exists || !slices.Equal(elements, want) {
			t.Errorf("%s has the elements %q, want %q; its input exists: %v", id, elements, want, exists)
		}
	}
	if state := w.ended[ids[5]]; state != gang.Cancelled {
		t.Errorf("a gang whose input is not in after_any is %q, want cancelled", state)
	}
}

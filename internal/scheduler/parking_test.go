package scheduler

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/preload"
)

// Park reports the models in the host RAM of some lanes. It includes invalid ones: the active model, and models of
// another family.
func (fz *fuzzer) Park(t *rapid.T) {
	keys := []string{"", "wan"}
	for _, model := range gangModels[1:] {
		keys = append(keys, gang.LoadKey(model, "ddim"))
	}
	wake := rapid.SampledFrom([]time.Duration{0, time.Second, time.Hour}).Draw(t, "wake")
	all := Together{ModelWake{rapid.SampledFrom(keys[1:]).Draw(t, "model"), wake}}
	for _, n := range fz.e.Cluster().Nodes() {
		for _, l := range n.Loaded() {
			if rapid.IntRange(0, 3).Draw(t, "parks") > 0 {
				all = append(all, Parked{
					Place: gang.Member{Node: n.ID, GPUs: l.GPUs.Indexes()}, Slots: rapid.IntRange(0, 2).Draw(t, "slots"),
					Models: rapid.SliceOfN(rapid.SampledFrom(keys), 0, 3).Draw(t, "parked"), Loading: rapid.SampledFrom(keys).Draw(t, "loading"),
				})
			}
		}
	}
	must(t, fz.apply(t, all))
}

var wholeNode = []int{0, 1, 2, 3, 4, 5, 6, 7}

func familyKey(model string) string { return gang.LoadKey(model, "family") }

func familyKeys(models ...string) (keys []string) {
	for _, m := range models {
		keys = append(keys, familyKey(m))
	}
	return keys
}

// familyGang returns a gang for a warmHarness. All such gangs share a template, so a lane can switch between their
// models. Those wake in 4 s by default.
func familyGang(id, tier, model string, estimate time.Duration) Gang {
	g := gangNeeding(id, tier, 8, gang.Need{}, estimate)
	g.Spec.Model = model
	g.Spec.Template = "family"
	g.Spec.Checkpoint = &gang.Checkpoint{Restore: time.Second}
	return g
}

// park gives a node a lane with an active model, and with other models parked in its host RAM.
func (h *harness) park(node string, slots int, active string, parked ...string) {
	h.t.Helper()
	place := gang.Member{Node: node, GPUs: wholeNode}
	h.apply(Together{Warm{place, familyKey(active)}, Parked{Place: place, Slots: slots, Models: familyKeys(parked...)}})
}

func (h *harness) ram(node string) *cluster.RAM {
	if l := h.e.state.Cluster.Node(node).Lane(cluster.MaskOf(wholeNode)); l != nil {
		return l.RAM
	}
	return nil
}

// decisionsOf returns the harness's decisions of type D so far.
func decisionsOf[D Decision](h *harness) (out []D) {
	for _, d := range h.decisions {
		if d, ok := d.(D); ok {
			out = append(out, d)
		}
	}
	return out
}

func TestParking_StartWakesRatherThanLoads(t *testing.T) {
	h := warmHarness(t, 3, 0)
	h.park("n-1", 1, "a", "c")
	h.park("n-2", 1, "a", "b")
	h.submit(familyGang("g", "low", "b", time.Minute))
	h.requireNode("g", "n-2")
	if d := decisionsOf[Start](h)[0]; d.Warm != 0 || !reflect.DeepEqual(d.Rankings, [][]string{familyKeys("a")}) {
		t.Errorf("got the start %+v, want no warm member and model a in the ranking", d)
	}
	if ready := h.e.state.Runs.ByID["g"].Ready.Sub(h.now); ready != 4*time.Second || !h.ram("n-2").Has(familyKey("a")) {
		t.Errorf("ready in %s with %+v, want 4s with model a parked", ready, h.ram("n-2"))
	}
}

func TestParking_WhichStartsKeepALanesRAM(t *testing.T) {
	other := familyGang("g", "low", "c", time.Minute)
	narrow := familyGang("g", "low", "c", time.Minute)
	other.Spec.Template = "other"
	narrow.Spec.GPUs = 4
	narrow.Spec.GPUsPerNode = 4
	place := gang.Member{Node: "n-0", GPUs: wholeNode}
	for name, c := range map[string]struct {
		event Event
		want  []string
	}{
		"switch":         {Submit{familyGang("g", "low", "c", time.Minute)}, familyKeys("a", "b")},
		"failed switch":  {Warm{place, familyKey("c")}, familyKeys("b")},
		"other family":   {Submit{other}, nil},
		"other width":    {Submit{narrow}, nil},
		"model unloaded": {Warm{Place: place}, nil},
	} {
		h := warmHarness(t, 1, 0)
		h.park("n-0", 2, "a", "b")
		h.apply(c.event)
		if ram := h.ram("n-0"); (ram == nil) != (c.want == nil) || ram != nil && !slices.Equal(ram.Parked, c.want) {
			t.Errorf("%s: %+v, want %q parked", name, ram, c.want)
		}
	}
}

func TestParking_EvictsTheLeastValuableModel(t *testing.T) {
	for requested, want := range map[string][]string{"a": {"a", "b"}, "b": {"b", "a"}} {
		h := warmHarness(t, 1, 0)
		h.e.OmitPreloads()
		h.park("n-0", 1, "a", "b")
		for _, id := range []gang.ID{"1", "2", "3"} {
			h.submit(familyGang(string(id), "low", requested, time.Minute))
			h.apply(Release{Seat{ID: id, Attempt: 1, Member: 0}})
		}
		h.submit(familyGang("last", "low", "a", time.Minute))
		h.apply(Release{Seat{ID: "last", Attempt: 1, Member: 0}})
		h.submit(familyGang("new", "low", "c", time.Minute))
		if got := decisionsOf[Start](h)[4].Rankings[0]; !slices.Equal(got, familyKeys(want...)) || !slices.Equal(h.ram("n-0").Parked, got[:1]) {
			t.Errorf("with demand for %s: ranking %q, and %+v", requested, got, h.ram("n-0"))
		}
	}
}

func TestParking_PreemptsWhereTheModelIsParked(t *testing.T) {
	h := warmHarness(t, 2, 0)
	h.e.OmitPreloads()
	h.park("n-0", 1, "a", "b")
	h.park("n-1", 1, "a")
	h.submit(familyGang("first", "low", "a", time.Hour))
	h.submit(familyGang("second", "low", "a", time.Hour))
	h.requireNode("first", "n-0")
	h.advance(time.Minute)
	h.submit(familyGang("draft", "high", "b", time.Minute))
	h.requireVictim("draft", "first")
}

func TestParking_KeepsMinWarmOnTheGPUs(t *testing.T) {
	h := warmHarness(t, 2, 1)
	h.park("n-0", 1, "a", "b")
	h.submit(familyGang("busy", "low", "c", time.Hour))
	h.requireNode("busy", "n-1")
	h.submit(familyGang("g", "low", "b", time.Minute))
	h.advance(time.Minute)
	if !h.e.IsPending("g") {
		t.Error("a wake took the last lane of a model with min_warm")
	}
}

func TestPreload_ForAReservedLane(t *testing.T) {
	h := warmHarness(t, 1, 0)
	h.park("n-0", 1, "a")
	h.submit(familyGang("busy", "low", "a", time.Hour))
	h.submit(familyGang("g", "low", "b", time.Minute))
	h.advance(2 * time.Second)
	if got, want := decisionsOf[Preload](h), []Preload{{Place: gang.Member{Node: "n-0", GPUs: wholeNode}, Model: familyKey("b")}}; !reflect.DeepEqual(got, want) {
		t.Fatalf("preloads %+v, want %+v", got, want)
	}
	if reason := h.e.Reasons([]gang.ID{"g"})[0]; !strings.Contains(reason, "loading model b into host RAM") {
		t.Errorf("the reason does not mention the background load: %s", reason)
	}
	h.park("n-0", 1, "a", "b")
	if reason := h.e.Reasons([]gang.ID{"g"})[0]; !strings.Contains(reason, "have model b parked in host RAM, and wake it in 4s") {
		t.Errorf("the reason does not mention the parked model: %s", reason)
	}
}

func TestPreload_OnlyWithinTheFamilyAndWhereTheWeightsAre(t *testing.T) {
	h := warmHarness(t, 4, 0)
	h.apply(DefineSet{Name: "has b", Nodes: []string{"n-0", "n-1", "n-3"}})
	h.park("n-0", 1, "b")
	h.park("n-1", 1, "a")
	h.park("n-2", 1, "a")
	foreign := gang.Member{Node: "n-3", GPUs: wholeNode}
	h.apply(Together{Warm{foreign, "a"}, Parked{Place: foreign, Slots: 1}})
	g := familyGang("g", "low", "b", time.Minute)
	g.Within = []string{"has b"}
	h.submit(g)
	h.advance(2 * time.Second)
	if got := decisionsOf[Preload](h); len(got) != 1 || got[0].Place.Node != "n-1" {
		t.Fatalf("preloads %+v, want one on n-1", got)
	}

	h.park("n-1", 1, "a") // the load failed
	h.advance(2 * time.Second)
	if len(decisionsOf[Preload](h)) != 1 {
		t.Error("a failed load was repeated immediately")
	}
	h.apply(Release{Seat{ID: "g", Attempt: 1, Member: 0}})
	h.advance(time.Hour)
	h.park("n-1", 1, "a")
	h.advance(2 * time.Second)
	if len(decisionsOf[Preload](h)) != 1 {
		t.Error("a model was loaded an hour after its last request")
	}
	if at, ok := h.e.Next(); ok {
		t.Errorf("an idle engine wakes up at %s", at)
	}
}

func TestPreload_IgnoresUnknownModels(t *testing.T) {
	h := warmHarness(t, 3, 0)
	h.apply(DefineSet{Name: "none", Nodes: []string{}})
	h.park("n-0", 1, "b")
	h.park("n-1", 1, "a")
	h.submit(familyGang("g", "low", "b", time.Hour))
	for _, model := range []string{"b", "invented"} {
		g := familyGang("stuck-"+model, "low", model, time.Minute)
		g.Spec.GPUs = 24
		if model == "b" {
			g.Within = []string{"none"}
		}
		h.submit(g)
	}
	h.advance(2 * time.Second)
	if r := h.e.preloader.Requests.All(); len(r) != 2 || len(r[0].Nodes.Within) > 0 {
		t.Errorf("requests %+v, want b on any node", r)
	}
	if got := preload.NewPreloadRound(h.e.preloader).Wanted[cluster.Pool{Model: "family", Width: 8}]; len(got) != 1 || got[0].Pool.Model != familyKey("b") {
		t.Errorf("candidates %+v, want only b", got)
	}
}

func TestWake_MeasuredConfiguredOrAssumed(t *testing.T) {
	h := warmHarness(t, 0, 0)
	check := func(known, assumed time.Duration) {
		t.Helper()
		if k, a := h.e.WakeTime(familyKey("a")), h.e.state.Models.WakeTime(familyKey("a")); k != known || a != assumed {
			t.Errorf("known %s and assumed %s, want %s and %s", k, a, known, assumed)
		}
	}
	check(0, 4*time.Second)
	h.apply(ModelWake{familyKey("a"), time.Minute})
	check(time.Minute, 40*time.Second)
	rules := h.e.state.Config
	rules.Models = []Model{{Name: "a", Load: time.Minute, Wake: time.Second}}
	h.apply(Reconfigure{rules})
	check(time.Second, time.Second)
}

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

// Park reports the RAM of some lanes, with models that may be active or of another family.
func (p *fuzzer) Park(t *rapid.T) {
	keys := []string{"", "wan"}
	for _, model := range gangModels[1:] {
		keys = append(keys, gang.LoadKey(model, "ddim"))
	}
	wake := rapid.SampledFrom([]time.Duration{0, time.Second, time.Hour}).Draw(t, "wake")
	all := Together{ModelWake{rapid.SampledFrom(keys[1:]).Draw(t, "model"), wake}}
	for _, n := range p.e.Cluster().Nodes() {
		for _, l := range n.Loaded() {
			if rapid.IntRange(0, 3).Draw(t, "parks") > 0 {
				all = append(all, Parked{
					Place: gang.Member{Node: n.ID, GPUs: l.GPUs.Indexes()}, Slots: rapid.IntRange(0, 2).Draw(t, "slots"),
					Models: rapid.SliceOfN(rapid.SampledFrom(keys), 0, 3).Draw(t, "parked"), Loading: rapid.SampledFrom(keys).Draw(t, "loading"),
				})
			}
		}
	}
	must(t, p.apply(t, all))
}

var wholeNode = []int{0, 1, 2, 3, 4, 5, 6, 7}

func familyKey(model string) string { return gang.LoadKey(model, "family") }

func familyKeys(models ...string) (keys []string) {
	for _, m := range models {
		keys = append(keys, familyKey(m))
	}
	return keys
}

// familyGang returns a gang for a warmHarness, whose models wake in 4 s by default.
func familyGang(id, tier, model string, estimate time.Duration) Gang {
	g := gangNeeding(id, tier, 8, gang.Need{}, estimate)
	g.Spec.Model = model
	g.Spec.Template = "family"
	g.Spec.Checkpoint = &gang.Checkpoint{Restore: time.Second}
	return g
}

// park gives a node a lane with an active model, and parked ones.
func (b *harness) park(node string, slots int, active string, parked ...string) {
	b.t.Helper()
	place := gang.Member{Node: node, GPUs: wholeNode}
	b.apply(Together{Warm{place, familyKey(active)}, Parked{Place: place, Slots: slots, Models: familyKeys(parked...)}})
}

func (b *harness) ram(node string) *cluster.RAM {
	if l := b.e.state.Cluster.Node(node).Lane(cluster.MaskOf(wholeNode)); l != nil {
		return l.RAM
	}
	return nil
}

func decided[D Decision](b *harness) (out []D) {
	for _, d := range b.out {
		if d, is := d.(D); is {
			out = append(out, d)
		}
	}
	return out
}

func TestParking_StartWakesRatherThanLoads(t *testing.T) {
	b := warmHarness(t, 3, 0)
	b.park("n-1", 1, "a", "c")
	b.park("n-2", 1, "a", "b")
	b.submit(familyGang("g", "low", "b", time.Minute))
	b.wantNode("g", "n-2")
	if d := decided[Start](b)[0]; d.Warm != 0 || !reflect.DeepEqual(d.Rankings, [][]string{familyKeys("a")}) {
		t.Errorf("start %+v", d)
	}
	if ready := b.e.state.Runs.ByID["g"].Ready.Sub(b.now); ready != 4*time.Second || !b.ram("n-2").Has(familyKey("a")) {
		t.Errorf("ready in %s with %+v, want 4s with a parked", ready, b.ram("n-2"))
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
		"switch":        {Submit{familyGang("g", "low", "c", time.Minute)}, familyKeys("a", "b")},
		"failed switch": {Warm{place, familyKey("c")}, familyKeys("b")},
		"other family":  {Submit{other}, nil},
		"other width":   {Submit{narrow}, nil},
		"cooled":        {Warm{Place: place}, nil},
	} {
		b := warmHarness(t, 1, 0)
		b.park("n-0", 2, "a", "b")
		b.apply(c.event)
		if ram := b.ram("n-0"); (ram == nil) != (c.want == nil) || ram != nil && !slices.Equal(ram.Parked, c.want) {
			t.Errorf("%s: %+v, want %q parked", name, ram, c.want)
		}
	}
}

func TestParking_EvictsTheLeastValuableModel(t *testing.T) {
	for requested, want := range map[string][]string{"a": {"a", "b"}, "b": {"b", "a"}} {
		b := warmHarness(t, 1, 0)
		b.e.OmitPreloads()
		b.park("n-0", 1, "a", "b")
		for _, id := range []gang.ID{"1", "2", "3"} {
			b.submit(familyGang(string(id), "low", requested, time.Minute))
			b.apply(Release{Seat{ID: id, Attempt: 1, Member: 0}})
		}
		b.submit(familyGang("last", "low", "a", time.Minute))
		b.apply(Release{Seat{ID: "last", Attempt: 1, Member: 0}})
		b.submit(familyGang("new", "low", "c", time.Minute))
		if got := decided[Start](b)[4].Rankings[0]; !slices.Equal(got, familyKeys(want...)) || !slices.Equal(b.ram("n-0").Parked, got[:1]) {
			t.Errorf("with demand for %s: ranking %q, and %+v", requested, got, b.ram("n-0"))
		}
	}
}

func TestParking_PreemptsWhereTheModelIsParked(t *testing.T) {
	b := warmHarness(t, 2, 0)
	b.e.OmitPreloads()
	b.park("n-0", 1, "a", "b")
	b.park("n-1", 1, "a")
	b.submit(familyGang("first", "low", "a", time.Hour))
	b.submit(familyGang("second", "low", "a", time.Hour))
	b.wantNode("first", "n-0")
	b.advance(time.Minute)
	b.submit(familyGang("draft", "high", "b", time.Minute))
	b.wantVictim("draft", "first")
}

func TestParking_KeepsMinWarmOnTheGPUs(t *testing.T) {
	b := warmHarness(t, 2, 1)
	b.park("n-0", 1, "a", "b")
	b.submit(familyGang("busy", "low", "c", time.Hour))
	b.wantNode("busy", "n-1")
	b.submit(familyGang("g", "low", "b", time.Minute))
	b.advance(time.Minute)
	if !b.e.IsPending("g") {
		t.Error("a wake took the last lane of a model with min_warm")
	}
}

func TestPreload_ForAReservedLane(t *testing.T) {
	b := warmHarness(t, 1, 0)
	b.park("n-0", 1, "a")
	b.submit(familyGang("busy", "low", "a", time.Hour))
	b.submit(familyGang("g", "low", "b", time.Minute))
	b.advance(2 * time.Second)
	if got, want := decided[Preload](b), []Preload{{Place: gang.Member{Node: "n-0", GPUs: wholeNode}, Model: familyKey("b")}}; !reflect.DeepEqual(got, want) {
		t.Fatalf("preloads %+v, want %+v", got, want)
	}
	if reason := b.e.Reasons([]gang.ID{"g"})[0]; !strings.Contains(reason, "loading model b into host RAM") {
		t.Errorf("while loading: %s", reason)
	}
	b.park("n-0", 1, "a", "b")
	if reason := b.e.Reasons([]gang.ID{"g"})[0]; !strings.Contains(reason, "have model b parked in host RAM, and wake it in 4s") {
		t.Errorf("once parked: %s", reason)
	}
}

func TestPreload_OnlyWithinTheFamilyAndWhereTheWeightsAre(t *testing.T) {
	b := warmHarness(t, 4, 0)
	b.apply(DefineSet{Name: "has b", Nodes: []string{"n-0", "n-1", "n-3"}})
	b.park("n-0", 1, "b")
	b.park("n-1", 1, "a")
	b.park("n-2", 1, "a")
	foreign := gang.Member{Node: "n-3", GPUs: wholeNode}
	b.apply(Together{Warm{foreign, "a"}, Parked{Place: foreign, Slots: 1}})
	g := familyGang("g", "low", "b", time.Minute)
	g.Within = []string{"has b"}
	b.submit(g)
	b.advance(2 * time.Second)
	if got := decided[Preload](b); len(got) != 1 || got[0].Place.Node != "n-1" {
		t.Fatalf("preloads %+v, want one on n-1", got)
	}

	b.park("n-1", 1, "a") // the load failed
	b.advance(2 * time.Second)
	if len(decided[Preload](b)) != 1 {
		t.Error("a failed load was repeated at once")
	}
	b.apply(Release{Seat{ID: "g", Attempt: 1, Member: 0}})
	b.advance(time.Hour)
	b.park("n-1", 1, "a")
	b.advance(2 * time.Second)
	if len(decided[Preload](b)) != 1 {
		t.Error("a model was loaded an hour after its last request")
	}
	if at, ok := b.e.Next(); ok {
		t.Errorf("an idle engine wakes up at %s", at)
	}
}

func TestPreload_IgnoresUnknownModels(t *testing.T) {
	b := warmHarness(t, 3, 0)
	b.apply(DefineSet{Name: "none", Nodes: []string{}})
	b.park("n-0", 1, "b")
	b.park("n-1", 1, "a")
	b.submit(familyGang("g", "low", "b", time.Hour))
	for _, model := range []string{"b", "invented"} {
		g := familyGang("stuck-"+model, "low", model, time.Minute)
		g.Spec.GPUs = 24
		if model == "b" {
			g.Within = []string{"none"}
		}
		b.submit(g)
	}
	b.advance(2 * time.Second)
	if r := b.e.preloader.Requests.All(); len(r) != 2 || len(r[0].Nodes.Within) > 0 {
		t.Errorf("requests %+v, want b on any node", r)
	}
	if got := preload.NewPreloadRound(b.e.preloader).Wanted[cluster.Pool{Model: "family", Width: 8}]; len(got) != 1 || got[0].Pool.Model != familyKey("b") {
		t.Errorf("candidates %+v, want only b", got)
	}
}

func TestWake_MeasuredConfiguredOrAssumed(t *testing.T) {
	b := warmHarness(t, 0, 0)
	check := func(known, assumed time.Duration) {
		t.Helper()
		if k, a := b.e.Wake(familyKey("a")), b.e.state.Models.Wake(familyKey("a")); k != known || a != assumed {
			t.Errorf("known %s and assumed %s, want %s and %s", k, a, known, assumed)
		}
	}
	check(0, 4*time.Second)
	b.apply(ModelWake{familyKey("a"), time.Minute})
	check(time.Minute, 40*time.Second)
	rules := b.e.state.Config
	rules.Models = []Model{{Name: "a", Load: time.Minute, Wake: time.Second}}
	b.apply(Reconfigure{rules})
	check(time.Second, time.Second)
}

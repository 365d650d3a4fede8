package scheduler

import (
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// If one member of a gang must open a lane, the other members are still placed on open lanes. A lane that has closed
// no longer affects placement.
func TestPlacement_PrefersOpenLanes(t *testing.T) {
	for name, c := range map[string]struct {
		opening time.Duration
		cold    string
		want    string
	}{
		"opening takes time":       {time.Second, "", "n-2"},
		"the open lane has closed": {time.Second, "n-2", "n-0"},
		"opening takes no time":    {0, "", "n-0"},
	} {
		t.Run(name, func(t *testing.T) {
			e := New(Config{Levels: []string{"leaf"}, Tiers: []Tier{{Name: "production"}}, Opening: c.opening})
			now := time.Unix(1_800_000_000, 0)
			apply := func(ev Event) []Decision {
				t.Helper()
				out, err := e.Apply(ev, now)
				if err != nil {
					t.Fatal(err)
				}
				return out
			}
			for _, id := range []string{"n-0", "n-1", "n-2", "n-3"} {
				n := cluster.Spec{ID: id, Name: id, Domains: []string{"l0"}, State: client.NodeReady, Schedulable: true}
				for i := range 8 {
					n.GPUs = append(n.GPUs, cluster.GPU{UUID: id + string(rune('0'+i)), Index: i, Model: "H100", Healthy: true})
				}
				apply(NodeSet{n})
			}
			apply(Warm{Place: gang.Member{Node: "n-2", GPUs: []int{0, 1, 2, 3, 4, 5, 6, 7}}, Model: "wan"})
			if c.cold != "" {
				apply(Warm{Place: gang.Member{Node: c.cold, GPUs: []int{0, 1, 2, 3, 4, 5, 6, 7}}})
			}
			spec := &gang.Spec{Name: "a", Tenant: "t", Tier: "production", GPUs: 16, GPUsPerNode: 8, Model: "wan", Estimate: time.Minute}
			var at gang.Placement
			for _, d := range apply(Submit{Gang: Gang{ID: "a", Seq: 1, Attempt: 1, Spec: spec}}) {
				if s, ok := d.(Start); ok {
					at = s.Placement
				}
			}
			if len(at) != 2 || at[0].Node != c.want && at[1].Node != c.want {
				t.Errorf("the gang started on %v, want %s", at, c.want)
			}
		})
	}
}

// An open lane saves a second. That does not justify fragmenting a free node, although a longer load does. Among
// otherwise equal nodes, a gang takes the warm one.
func TestPlacement_DoesNotFragmentANodeForAnOpenLane(t *testing.T) {
	for name, c := range map[string]struct {
		load time.Duration
		used int // the used GPUs of n-0
		want string
	}{
		"nothing to load":             {0, 4, "n-0"},
		"the model takes 40s to load": {40 * time.Second, 4, "n-1"},
		"the nodes are equally full":  {0, 0, "n-1"},
	} {
		t.Run(name, func(t *testing.T) {
			e := New(Config{Levels: []string{"leaf"}, Tiers: []Tier{{Name: "production"}}, Opening: time.Second, Models: []Model{{Name: "wan", Load: c.load}}})
			now := time.Unix(1_800_000_000, 0)
			var at gang.Placement
			apply := func(ev Event) {
				t.Helper()
				out, err := e.Apply(ev, now)
				if err != nil {
					t.Fatal(err)
				}
				for _, d := range out {
					if s, ok := d.(Start); ok {
						at = s.Placement
					}
				}
			}
			for _, id := range []string{"n-0", "n-1"} {
				n := cluster.Spec{ID: id, Name: id, Domains: []string{"l0"}, State: client.NodeReady, Schedulable: true}
				for i := range 8 {
					n.GPUs = append(n.GPUs, cluster.GPU{UUID: id + string(rune('0'+i)), Index: i, Model: "H100", Healthy: true})
				}
				apply(NodeSet{n})
			}
			spec := func(gpus int, model string) *gang.Spec {
				return &gang.Spec{Name: "a", Tenant: "t", Tier: "production", GPUs: gpus, GPUsPerNode: gpus, Model: model, Estimate: time.Hour}
			}
			if c.used > 0 {
				apply(Submit{Gang: Gang{ID: "a", Seq: 1, Attempt: 1, Spec: spec(c.used, "")}})
			}
			apply(Warm{Place: gang.Member{Node: "n-1", GPUs: []int{3}}, Model: "wan"})
			apply(Submit{Gang: Gang{ID: "b", Seq: 2, Attempt: 1, Spec: spec(1, "wan")}})
			if len(at) != 1 || at[0].Node != c.want || c.want == "n-1" && at[0].GPUs[0] != 3 {
				t.Errorf("the gang started on %v, want %s", at, c.want)
			}
		})
	}
}

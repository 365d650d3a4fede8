package scheduler

import (
	"errors"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// If a gang does not set its GPUs per member, they follow from the nodes. An elastic size that is not a multiple of
// them is dropped.
func TestSizes_MustBeMultiplesOfTheDerivedMemberSize(t *testing.T) {
	g := testGang("a", 1, 12)
	g.Spec.GPUsPerNode = 0 // resolves to 6, because a node has 8
	g.Spec.Elastic = []gang.Size{{GPUs: 8, Run: 2 * time.Minute}, {GPUs: 12, Run: time.Minute}}
	small := g
	small.ID = "b"
	small.Spec = &gang.Spec{}
	*small.Spec = *g.Spec
	small.Spec.Elastic = append([]gang.Size{{GPUs: 4, Run: 3 * time.Minute}}, g.Spec.Elastic...)
	now := time.Unix(1_800_000_000, 0)
	for _, c := range []struct {
		gang Gang
		gpus int // 0 if the gang stays pending
	}{{g, 0}, {small, 4}} {
		e := newTestEngine(t, now)
		c.gang.Accepted = true // Otherwise the gang would be refused, because one node is too few for its preferred size.
		out, err := e.Apply(Submit{c.gang}, now)
		if err != nil || len(out) != 1 {
			t.Fatalf("gang %s: decided %+v, %v", c.gang.ID, out, err)
		}
		if s, starts := out[0].(Start); starts != (c.gpus > 0) || s.GPUs != c.gpus {
			t.Errorf("gang %s: decided %+v, want a start on %d GPUs", c.gang.ID, out[0], c.gpus)
		}
	}
}

// A gang is refused, rather than waiting forever, if the only size within its tenant's quota does not fit the cluster.
func TestSizes_RefusedIfNoneWithinQuotaFits(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	e := New(Config{Levels: []string{"leaf"}, Tiers: []Tier{{Name: "production"}}, Tenants: []Tenant{{Name: "a", MaxGPUs: 4}}})
	g := testGang("a", 1, 4)
	g.Spec.GPUsPerNode = 2
	g.Spec.Topology.Segment = 2
	g.Spec.Elastic = []gang.Size{{GPUs: 4, Run: 2 * time.Minute}, {GPUs: 6, Run: time.Minute}}
	for _, id := range []string{"l", "m", "n"} { // each node is its own leaf, so no segment of two nodes fits
		n := testNode()
		n.ID = id
		n.Name = id
		n.Domains = []string{id}
		if _, err := e.Apply(NodeSet{n}, now); err != nil {
			t.Fatal(err)
		}
	}
	refused := new(gang.RefusedError)
	if out, err := e.Apply(Submit{g}, now); !errors.As(err, &refused) {
		t.Errorf("decided %+v, %v", out, err)
	}
}

// A corrupt record may have a gang whose GPUs are not a multiple of its member size. The engine refuses it, even
// though it is marked as accepted.
func TestSizes_RefusedIfNotWholeMembers(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	e := New(Config{Levels: []string{"leaf"}, Tiers: []Tier{{Name: "production"}}})
	g := testGang("a", 1, 8)
	g.Accepted = true
	g.Spec.GPUsPerNode = 3
	refused := new(gang.RefusedError)
	if out, err := e.Apply(Submit{g}, now); !errors.As(err, &refused) {
		t.Errorf("decided %+v, %v", out, err)
	}
}

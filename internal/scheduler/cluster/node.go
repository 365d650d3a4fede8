package cluster

import (
	"fmt"
	"math/bits"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/gpumodel"
)

// MaxGPUsPerNode is the most GPUs that a node may have, so that they fit in a Mask.
const MaxGPUsPerNode = 64

// Mask is a set of GPU indexes of one node.
type Mask uint64

// MaskOf returns the mask of the given GPU indexes.
func MaskOf(indexes []int) Mask {
	var m Mask
	for _, i := range indexes {
		m |= 1 << i
	}
	return m
}

// Count returns how many GPUs are in the mask.
func (m Mask) Count() int { return bits.OnesCount64(uint64(m)) }

// Has reports whether all GPUs of other are in the mask.
func (m Mask) Has(other Mask) bool { return m&other == other }

// First returns the lowest GPU index. The mask must not be empty.
func (m Mask) First() int { return bits.TrailingZeros64(uint64(m)) }

// Indexes lists the GPUs in ascending order.
func (m Mask) Indexes() []int {
	out := make([]int, 0, m.Count())
	for ; m != 0; m &= m - 1 {
		out = append(out, bits.TrailingZeros64(uint64(m)))
	}
	return out
}

// Lowest returns the n lowest GPUs of the mask, or the whole mask if it has fewer.
func (m Mask) Lowest(n int) Mask {
	var out Mask
	for ; n > 0 && m != 0; n-- {
		low := m & -m
		out |= low
		m &^= low
	}
	return out
}

// GPU is one device of a node.
type GPU struct {
	UUID      string `json:"uuid,omitempty"`
	Index     int    `json:"index"`
	Model     string `json:"model,omitempty"`
	MemoryMiB int    `json:"memory_mib,omitempty"`
	// Island identifies the GPU's NVLink island, a set of GPUs that reach each other at full NVLink bandwidth.
	Island int `json:"island,omitempty"`
	// NUMA is the GPU's NUMA node, or -1 if unknown.
	NUMA int `json:"numa,omitempty"`
	// Healthy is set if the GPU may be given to gangs. Otherwise, Reason explains why not.
	Healthy bool   `json:"healthy"`
	Reason  string `json:"reason,omitempty"`
	// Job is the Nomad job that holds the GPU, if that is the reason.
	Job string `json:"job,omitempty"`
	// Faults counts the GPU's failures in the last 24 hours. Among otherwise equal GPUs, placement prefers the fewest faults.
	Faults int `json:"faults,omitempty"`
}

// Spec describes a node as it is observed.
type Spec struct {
	ID   string `json:"id"`
	Name string `json:"name"`
	// Domains has one name for each level, widest first.
	Domains []string `json:"domains,omitempty"`
	GPUs    []GPU    `json:"gpus,omitempty"`
	// Capacity is the node's CPU and memory for tasks. A value of 0 means unknown, and imposes no limit. CoreMHz is
	// the speed of one core. Foreign is the CPU and memory held by tasks that belong to no gang.
	Capacity Resources `json:"capacity,omitzero"`
	CoreMHz  int       `json:"core_mhz,omitempty"`
	Foreign  Resources `json:"foreign,omitzero"`
	// Schedulable is set if the node may take new members. State and Why are shown to operators. Why is empty for a
	// schedulable node.
	Schedulable bool      `json:"schedulable"`
	State       NodeState `json:"state,omitempty"`
	Why         string    `json:"why,omitempty"`
	// Late is set if the node is unschedulable only because it has not connected to a new leader yet. It is expected
	// within seconds.
	Late bool `json:"late,omitempty"`
	// Draining is set if running gangs should move off the node.
	Draining bool `json:"draining,omitempty"`
	// Spot is set if the provider may reclaim the node. GoneAt is when it will, once that is known.
	Spot   bool      `json:"spot,omitempty"`
	GoneAt time.Time `json:"gone_at,omitzero"`
	// Warm lists the models that are loaded on all of the node's GPUs when it is first seen.
	Warm []string `json:"warm,omitempty"`
}

// Node is a node of the cluster, with its allocated resources and warm lanes.
type Node struct {
	Spec
	index   int
	modelID int // the number of its GPU model in modelIDs
	// Model is the node's GPU model. If its GPUs differ, it is the model of the first.
	Model     string
	MemoryMiB int // the nominal memory of the node's smallest GPU
	islands   []Mask
	healthy   Mask
	used      Mask
	held      gang.Need // the CPU and memory of all its members
	faults    int       // the sum of GPU.Faults over the node's GPUs
	tight     bool
	tightAs   string // the key under which Cluster.tight counts the node
	warm      warmLanes
	lanes     *laneIndex
	domains   []*Domain // widest first, without the root

	numa, islandsByNUMA partition
}

// View selects which of a node's resources count as available.
type View int

const (
	// Free is the resources that a new member can have now.
	Free View = iota
	// Usable is the resources that a member could have if no gang were running.
	Usable
	// Total is Usable plus the resources of unhealthy GPUs and unschedulable nodes, and the CPU and memory that other
	// jobs hold (Spec.Foreign).
	Total
	numViews
)

// GPUsIn returns the node's GPUs in a view.
func (n *Node) GPUsIn(v View) Mask {
	switch v {
	case Free:
		return n.Free()
	case Usable:
		return n.Usable()
	default:
		return n.All()
	}
}

// Index returns the node's position in the order in which nodes were first seen.
func (n *Node) Index() int { return n.index }

// Free returns the GPUs that a new member may have.
func (n *Node) Free() Mask {
	if !n.Schedulable {
		return 0
	}
	return n.healthy &^ n.used
}

// Used returns the GPUs that members hold, healthy or not.
func (n *Node) Used() Mask { return n.used }

// Usable returns the GPUs that a member could have if nothing else ran.
func (n *Node) Usable() Mask {
	if !n.Schedulable {
		return 0
	}
	return n.healthy
}

// All returns every GPU of the node.
func (n *Node) All() Mask {
	var m Mask
	for _, g := range n.GPUs {
		m |= 1 << g.Index
	}
	return m
}

// Faults returns the number of faults of the node's GPUs in the last 24 hours.
func (n *Node) Faults() int { return n.faults }

// FaultsOf returns the number of faults of the given GPUs.
func (n *Node) FaultsOf(gpus Mask) int {
	if n.faults == 0 {
		return 0
	}
	sum := 0
	for _, g := range n.GPUs {
		if gpus.Has(1 << g.Index) {
			sum += g.Faults
		}
	}
	return sum
}

// Islands returns the NVLink islands, sorted by their lowest GPU.
func (n *Node) Islands() []Mask { return n.islands }

// Domain returns the node's domain at the level, 0 being the widest.
func (n *Node) Domain(level int) *Domain { return n.domains[level] }

// validate returns an error if the spec is malformed.
func (s *Spec) validate(levels int) error {
	if len(s.Domains) != levels {
		return fmt.Errorf("node %s has %d domains for %d levels", s.ID, len(s.Domains), levels)
	}
	var seen Mask
	for _, g := range s.GPUs {
		if g.Index < 0 || g.Index >= MaxGPUsPerNode {
			return fmt.Errorf("node %s: GPU %s has the index %d, at most %d are known", s.ID, g.UUID, g.Index, MaxGPUsPerNode-1)
		}
		if seen&(1<<g.Index) != 0 {
			return fmt.Errorf("node %s: two GPUs have the index %d", s.ID, g.Index)
		}
		if g.MemoryMiB < 0 {
			return fmt.Errorf("node %s: GPU %s has %d MiB of memory", s.ID, g.UUID, g.MemoryMiB)
		}
		seen |= 1 << g.Index
	}
	return nil
}

// derive computes the fields that depend on the spec.
func (n *Node) derive() {
	n.healthy = 0
	n.Model = ""
	n.MemoryMiB = 0
	n.faults = 0
	slices.SortFunc(n.GPUs, func(a, b GPU) int { return a.Index - b.Index })
	n.islands = partitionBy(n.GPUs, func(g GPU) int { return g.Island }).groups
	n.numa = partitionBy(n.GPUs, func(g GPU) int { return g.NUMA })
	n.islandsByNUMA = partitionBy(n.GPUs, func(g GPU) [2]int { return [2]int{g.Island, g.NUMA} })
	for i, g := range n.GPUs {
		if i == 0 {
			n.Model = g.Model
			n.MemoryMiB = gpumodel.NominalMemory(g.MemoryMiB)
		}
		n.MemoryMiB = min(n.MemoryMiB, gpumodel.NominalMemory(g.MemoryMiB))
		n.faults += g.Faults
		if g.Healthy {
			n.healthy |= 1 << g.Index
		}
	}
}

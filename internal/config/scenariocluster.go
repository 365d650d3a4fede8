package config

import (
	"fmt"
	"maps"
	"slices"

	"github.com/hashicorp/hcl/v2"

	"github.com/gangd/gangd/internal/config/decode"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// nowhere is the domain, at each level, of the nodes for which none is given.
const nowhere = "(none)"

func (r *scenarioReader) cluster(b *hcl.Block) {
	// Attributes are read before blocks: nodes know the levels.
	rules := &r.scenario.Rules
	found := r.read(b.Body,
		[]attribute{
			{name: "levels", def: `["leaf"]`,
				doc: "The names of 1 to 8 network levels above the node, widest first.",
				set: func(v any) error {
					err := decode.Into(&rules.Levels, levels)(v)
					r.levelless = err != nil
					return err
				}},
			{name: "require", set: nameOf(&rules.Require), def: "`datacenter` if that is a level, otherwise `none`",
				doc: "The `topology.require` of gangs that set none."},
		},
		nested{kind: "node", label: "name", read: r.node,
			doc: "Declares a node, or a series of identical nodes. Nodes without `at` or `fanout` share one domain. A cluster can have " +
				"20,000 nodes."})
	if rules.Require != "" {
		r.checkLevel("require", rules.Require, found.at["require"])
	} else if slices.Contains(rules.Levels, gang.LevelDatacenter) {
		rules.Require = gang.LevelDatacenter
	}
}

// nodeBlock is what one block says of its nodes.
type nodeBlock struct {
	name      string
	count     int // 0: one node, named as the block is
	gpus      int
	model     string
	memoryMiB int
	capacity  cluster.Room
	islands   [][]int
	numaNodes int
	at        map[string]string // domain by level
	fanout    map[string]int    // parts of a domain by level
	spot      bool
	warm      []string
}

func (r *scenarioReader) node(b *hcl.Block) {
	n := nodeBlock{name: b.Labels[0], gpus: 8, numaNodes: 1, model: "H100-80GB", memoryMiB: 80 << 10}
	found := r.read(b.Body, []attribute{
		{name: "count", set: numberBetween(&n.count, 1, maxNodes), def: "one node with the block's name",
			doc: "The number of nodes, which are named `NAME-0`, `NAME-1` and so on."},
		{name: "gpus", set: numberBetween(&n.gpus, 1, cluster.MaxGPUsPerNode), def: "8", doc: "The number of GPUs in the node."},
		{name: "gpu", set: nameOf(&n.model), def: `"H100-80GB"`, doc: "The GPU model."},
		{name: "gpu_memory", set: size(&n.memoryMiB), def: `"80GiB"`, doc: "The memory of each GPU."},
		nodeCPU(&n.capacity), nodeMemory(&n.capacity),
		{name: "nvlink", set: decode.Into(&n.islands, islands), def: "one island",
			doc: "The NVLink islands, as lists of GPU indexes, such as `[[0, 1], [2, 3]]`. A GPU that is not listed is an island of its " +
				"own."},
		{name: "numa_nodes", set: numberBetween(&n.numaNodes, 1, cluster.MaxGPUsPerNode), def: "1",
			doc: "The number of NUMA nodes, among which the GPUs are split evenly."},
		{name: "at", set: decode.Into(&n.at, domains), doc: "The node's domain at each level, such as `{ leaf = \"l0\" }`."},
		{name: "fanout", set: decode.Into(&n.fanout, fanout),
			doc: "Spreads the nodes over domains: `{ leaf = 4, spine = 2 }` means 4 nodes per leaf and 2 leaves per spine. A level " +
				"cannot also be in `at`."},
		{name: "spot", set: boolean(&n.spot), def: "false",
			doc: "Makes it a spot node, which takes only gangs with a `checkpoint` block."},
		{name: "warm", set: texts(&n.warm), doc: "The models that are already loaded on the node's GPUs."},
	})
	r.checkNode(n, found)
	if len(r.scenario.Nodes)+max(n.count, 1) > maxNodes {
		r.fault("count", b.DefRange, "The cluster has more than %d nodes.", maxNodes)
		return
	}
	if n.count == 0 {
		if r.claim("node", n.name, b.LabelRanges[0]) {
			r.scenario.Nodes = append(r.scenario.Nodes, n.spec(n.name, 0, r.scenario.Rules.Levels))
		}
		return
	}
	if !r.claimEach("node", n.name, n.count, b.LabelRanges[0]) {
		return
	}
	for i := range n.count {
		r.scenario.Nodes = append(r.scenario.Nodes, n.spec(numbered(n.name, i), i, r.scenario.Rules.Levels))
	}
}

func (r *scenarioReader) checkNode(n nodeBlock, found places) {
	for _, level := range slices.Sorted(maps.Keys(n.at)) {
		r.checkLevel("at", level, found.at["at"])
	}
	for _, level := range slices.Sorted(maps.Keys(n.fanout)) {
		r.checkLevel("fanout", level, found.at["fanout"])
		if _, both := n.at[level]; both {
			r.fault("fanout", found.at["fanout"], "The domain of level %q is already set by the at attribute.", level)
		}
	}
	var seen cluster.Mask
	for _, gpu := range slices.Concat(n.islands...) {
		switch {
		case gpu >= n.gpus:
			r.fault("nvlink", found.at["nvlink"], "GPU %d is out of range: the node has %d, numbered from 0.", gpu, n.gpus)
			return
		case seen.Has(1 << gpu):
			r.fault("nvlink", found.at["nvlink"], "GPU %d is listed twice.", gpu)
			return
		}
		seen |= 1 << gpu
	}
}

// spec makes the ith node of the block.
func (n nodeBlock) spec(id string, i int, levels []string) cluster.Spec {
	s := cluster.Spec{
		ID: id, Name: id, Schedulable: true, Spot: n.spot, Warm: n.warm, Capacity: n.capacity,
		Domains: n.domains(i, levels), GPUs: make([]cluster.GPU, n.gpus),
	}
	for g := range s.GPUs {
		s.GPUs[g] = cluster.GPU{
			UUID: fmt.Sprintf("%s/%d", id, g), Index: g, Model: n.model, MemoryMiB: n.memoryMiB, Healthy: true,
			Island: n.island(g), NUMA: g * n.numaNodes / n.gpus,
		}
	}
	return s
}

// domains counts upward: so many nodes a leaf, so many leaves a spine.
func (n nodeBlock) domains(i int, levels []string) []string {
	out := make([]string, len(levels))
	for l := len(levels) - 1; l >= 0; l-- {
		out[l] = nowhere
		if parts := n.fanout[levels[l]]; parts > 0 {
			i /= parts
			out[l] = fmt.Sprintf("%s-%s%d", n.name, levels[l][:1], i)
		}
		if name, given := n.at[levels[l]]; given {
			out[l] = name
		}
	}
	return out
}

// island numbers the island of a GPU. All are in one where none is given; a
// GPU that none of them has is alone.
func (n nodeBlock) island(gpu int) int {
	for i, island := range n.islands {
		if slices.Contains(island, gpu) {
			return i
		}
	}
	if len(n.islands) == 0 {
		return 0
	}
	return len(n.islands) + gpu
}

func islands(v any) ([][]int, error) {
	const shape = "must be a list of lists of GPUs, such as [[0, 1], [2, 3]]"
	gpu := func(v any) (int, error) {
		index, err := decode.Between(decode.Int, 0, cluster.MaxGPUsPerNode-1)(v)
		if err != nil {
			err = fmt.Errorf("contains a GPU that %w", err)
		}
		return index, err
	}
	return decode.List(decode.List(gpu, shape), shape)(v)
}

var domains = decode.Map(decode.NonEmpty, `{ leaf = "l0" }`)

var fanout = decode.Map(decode.Between(decode.Int, 1, maxNodes), `{ leaf = 4, spine = 2 }`)

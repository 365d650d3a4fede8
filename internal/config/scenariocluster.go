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

// defaultDomain is a node's domain at any level for which the scenario gives none.
const defaultDomain = "(none)"

func (r *scenarioReader) cluster(b *hcl.Block) {
	// Attributes are read before blocks, so the levels are known when the nodes are read.
	rules := &r.scenario.Rules
	found := r.read(b.Body,
		[]attribute{
			{name: "levels", def: `["leaf"]`,
				doc: "The names of 1 to 8 network levels above the node, widest first.",
				set: func(v any) error {
					err := decode.Into(&rules.Levels, levelNames)(v)
					r.levelsInvalid = err != nil
					return err
				}},
			{name: "require", set: nonEmptyText(&rules.Require), def: "`datacenter` if that is a level, otherwise `none`",
				doc: "The `topology.require` of gangs that set none."},
		},
		blockSchema{kind: "node", label: "name", read: r.node,
			doc: "Declares a node, or a series of identical nodes. Nodes without `at` or `fanout` share one domain. A cluster can have " +
				"20,000 nodes."})
	if rules.Require != "" {
		r.checkLevel("require", rules.Require, found.at["require"])
	} else if slices.Contains(rules.Levels, gang.LevelDatacenter) {
		rules.Require = gang.LevelDatacenter
	}
}

// nodeBlock holds the attributes of one node block.
type nodeBlock struct {
	name      string
	count     int // 0 means a single node with the block's name
	gpus      int
	model     string
	memoryMiB int
	capacity  cluster.Resources
	islands   [][]int
	numaNodes int
	at        map[string]string // maps each level to the node's domain
	fanout    map[string]int    // maps each level to the number of children in each of its domains
	spot      bool
	warm      []string
}

func (r *scenarioReader) node(b *hcl.Block) {
	n := nodeBlock{name: b.Labels[0], gpus: 8, numaNodes: 1, model: "H100-80GB", memoryMiB: 80 << 10}
	found := r.read(b.Body, []attribute{
		{name: "count", set: intBetween(&n.count, 1, maxNodes), def: "one node with the block's name",
			doc: "The number of nodes, which are named `NAME-0`, `NAME-1` and so on."},
		{name: "gpus", set: intBetween(&n.gpus, 1, cluster.MaxGPUsPerNode), def: "8", doc: "The number of GPUs in the node."},
		{name: "gpu", set: nonEmptyText(&n.model), def: `"H100-80GB"`, doc: "The GPU model."},
		{name: "gpu_memory", set: size(&n.memoryMiB), def: `"80GiB"`, doc: "The memory of each GPU."},
		nodeCPU(&n.capacity), nodeMemory(&n.capacity),
		{name: "nvlink", set: decode.Into(&n.islands, islands), def: "one island",
			doc: "The NVLink islands, as lists of GPU indexes, such as `[[0, 1], [2, 3]]`. A GPU that is not listed is an island of its " +
				"own."},
		{name: "numa_nodes", set: intBetween(&n.numaNodes, 1, cluster.MaxGPUsPerNode), def: "1",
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
		r.errorf("count", b.DefRange, "The cluster has more than %d nodes.", maxNodes)
		return
	}
	if n.count == 0 {
		if r.declareName("node", n.name, b.LabelRanges[0]) {
			r.scenario.Nodes = append(r.scenario.Nodes, n.spec(n.name, 0, r.scenario.Rules.Levels))
		}
		return
	}
	if !r.declareNumbered("node", n.name, n.count, b.LabelRanges[0]) {
		return
	}
	for i := range n.count {
		r.scenario.Nodes = append(r.scenario.Nodes, n.spec(numbered(n.name, i), i, r.scenario.Rules.Levels))
	}
}

func (r *scenarioReader) checkNode(n nodeBlock, found attrRanges) {
	for _, level := range slices.Sorted(maps.Keys(n.at)) {
		r.checkLevel("at", level, found.at["at"])
	}
	for _, level := range slices.Sorted(maps.Keys(n.fanout)) {
		r.checkLevel("fanout", level, found.at["fanout"])
		if _, both := n.at[level]; both {
			r.errorf("fanout", found.at["fanout"], "The domain of level %q is already set by the at attribute.", level)
		}
	}
	var seen cluster.Mask
	for _, gpu := range slices.Concat(n.islands...) {
		switch {
		case gpu >= n.gpus:
			r.errorf("nvlink", found.at["nvlink"], "GPU %d is out of range: the node has %d, numbered from 0.", gpu, n.gpus)
			return
		case seen.Has(1 << gpu):
			r.errorf("nvlink", found.at["nvlink"], "GPU %d is listed twice.", gpu)
			return
		}
		seen |= 1 << gpu
	}
}

// spec returns the ith node of the block.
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

// domains returns the ith node's domain at each level. It applies the fanout from the narrowest level up: nodes per
// leaf, then leaves per spine.
func (n nodeBlock) domains(i int, levels []string) []string {
	out := make([]string, len(levels))
	for l := len(levels) - 1; l >= 0; l-- {
		out[l] = defaultDomain
		if children := n.fanout[levels[l]]; children > 0 {
			i /= children
			out[l] = fmt.Sprintf("%s-%s%d", n.name, levels[l][:1], i)
		}
		if name, given := n.at[levels[l]]; given {
			out[l] = name
		}
	}
	return out
}

// island returns a GPU's island number. If the block lists no islands, all GPUs are in one. Otherwise each unlisted
// GPU forms its own island.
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

package config

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/hcl/v2"

	"github.com/gangd/gangd/internal/config/decode"
	"github.com/gangd/gangd/internal/fleet/capacity"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

const (
	maxPools = 64
	// maxAgentPoolNodes limits the size of a pool in an agent's configuration, so that the pool's record fits in one
	// Consul transaction.
	maxAgentPoolNodes = 1000
	maxHostMemoryMiB  = 1 << 30
	maxHourlyCost     = 1e12
	minHourlyPrice    = 1e-6
	maxScalingDelay   = 24 * time.Hour
)

// poolsReader reads the pool and autoscaling blocks of agents and scenarios.
type poolsReader struct {
	*rulesReader
	config *capacity.Config
	// levels points to the names of the topology levels. They must be set before the blocks are read.
	levels   *[]string
	maxNodes int
	// extraAttributes returns further attributes of a pool block. It may be nil.
	extraAttributes func(pool string) []attribute
}

func newPoolsReader(rules *rulesReader, into *capacity.Config, levels *[]string, nodesPerPool int) *poolsReader {
	*into = capacity.DefaultConfig()
	return &poolsReader{rulesReader: rules, config: into, levels: levels, maxNodes: nodesPerPool}
}

func (r *poolsReader) blocks() []blockSchema {
	return []blockSchema{
		{kind: "pool", label: "name", read: r.pool,
			doc: "Declares a group of identical nodes that gangd [scales](../operate/autoscaling.md), such as a cloud instance group. " +
				"There can be 64 pools. Nodes outside all pools are fixed capacity, which gangd uses but never removes. Renaming a pool " +
				"discards its orders and learned times."},
		{kind: "autoscaling", read: r.autoscaling, doc: "Sets the limits that span all pools."},
	}
}

func (r *poolsReader) pool(b *hcl.Block) {
	p := capacity.Pool{Name: b.Labels[0], NodeClass: b.Labels[0], GPUs: 8, Boot: 10 * time.Minute}
	var childrenPerDomain map[string]int
	attributes := r.attributes(&p, &childrenPerDomain)
	if r.extraAttributes != nil {
		attributes = append(attributes, r.extraAttributes(p.Name)...)
	}
	diagsBefore := len(r.reader.diags)
	found := r.reader.read(b.Body, attributes)
	if !r.declareName("pool", p.Name, b.LabelRanges[0]) || len(r.reader.diags) > diagsBefore {
		return
	}
	at := func(name string) hcl.Range {
		if where, set := found.at[name]; set {
			return where
		}
		return b.DefRange
	}
	if _, set := found.at["gpu_memory"]; !set {
		p.GPUMemoryMiB = memoryInName(p.GPU)
	}
	p.DomainSize = r.domainSizes(childrenPerDomain, at("fanout"))
	r.checkPool(p, at)
	r.config.Pools = append(r.config.Pools, p)
}

func (r *poolsReader) attributes(p *capacity.Pool, childrenPerDomain *map[string]int) []attribute {
	return []attribute{
		{name: "node_class", set: nonEmptyText(&p.NodeClass), def: "the pool's name",
			doc: "The Nomad node class that identifies the pool's nodes. It must be unique among the pools."},
		{name: "datacenter", set: nonEmptyText(&p.Datacenter), def: "that of its nodes",
			doc: "The datacenter that its nodes will join. Set it if pools are in different zones. Without it, an empty pool is expected " +
				"in the cluster's only datacenter, or else in one of its own."},
		{name: "gpu", required: true, set: nonEmptyText(&p.GPU), doc: "The GPU model, as `gangd nodes` shows it."},
		{name: "gpus", set: intBetween(&p.GPUs, 1, cluster.MaxGPUsPerNode), def: "8", doc: "The number of GPUs in each node."},
		{name: "gpu_memory", set: size(&p.GPUMemoryMiB), def: "the size in `gpu`, such as `80GB`",
			doc: "The memory of one GPU, required if the model's name has no size. GB are decimal, so set `80GiB` for an H100 pool whose " +
				"gangs request that much."},
		nodeCPU(&p.Allocatable), nodeMemory(&p.Allocatable),
		{name: "fanout", set: decode.Into(childrenPerDomain, fanout), def: "one domain",
			doc: "The expected topology: `{ leaf = 16, spine = 8 }` means 16 nodes per leaf and 8 leaves per spine. Pools share no " +
				"domain below the datacenter."},
		{name: "min", set: intBetween(&p.Min, 0, r.maxNodes), def: "0",
			doc: "The number of nodes to keep without demand. It cannot exceed `max`."},
		{name: "max", required: true, set: intBetween(&p.Max, 0, r.maxNodes),
			doc: "The largest number of nodes, including unfilled orders. To retire a pool, set `min` and `max` to 0, and delete the " +
				"block once the pool is empty."},
		{name: "hourly_price", required: true, set: floatBetween(&p.Price, minHourlyPrice, maxHourlyCost),
			doc: "The price of one node for one hour. Use one currency for all pools."},
		{name: "spot", set: boolean(&p.Spot), def: "false",
			doc: "Marks the nodes as reclaimable, so that they take only gangs with a `checkpoint` block. To receive termination " +
				"notices, also set the driver's [`spot`](template.md#driver-plugin)."},
		{name: "boot_time", set: durationBetween(&p.Boot, time.Second, maxScalingDelay), def: `"10m"`,
			doc: "The expected time from an order to a ready node, until gangd has measured it."},
		{name: "boot_timeout", set: durationBetween(&p.OrderTimeout, time.Second, maxScalingDelay), def: "1.5 boot times plus 30 seconds",
			doc: "The time after which an order is overdue, and its demand falls back to other pools. A node that is unhealthy or " +
				"disconnected for this long is drained. It must exceed `boot_time`."},
	}
}

var gigabytesInName = regexp.MustCompile(`[0-9]+GB`)

// memoryInName returns the memory size, in MiB, that is part of a GPU model's name such as "H100-80GB". It returns 0
// if the name has no size.
func memoryInName(model string) (mib int) {
	if err := size(&mib)(gigabytesInName.FindString(model)); err != nil {
		return 0
	}
	return mib
}

func (r *poolsReader) checkPool(p capacity.Pool, at func(attribute string) hcl.Range) {
	if len(r.config.Pools) == maxPools {
		r.errorf("pool", at(""), "At most %d pools are allowed.", maxPools)
	}
	if p.Min > p.Max {
		r.errorf("min", at("min"), "min is %d, but max is %d.", p.Min, p.Max)
	}
	if p.GPUMemoryMiB == 0 {
		r.errorf("gpu_memory", at("gpu_memory"), `Set gpu_memory to the memory of one %s, such as "80GB".`, p.GPU)
	}
	if p.OrderTimeout != 0 && p.OrderTimeout <= p.Boot {
		r.errorf("boot_timeout", at("boot_timeout"), "boot_timeout must be longer than boot_time, %s.", p.Boot)
	}
	if i := slices.IndexFunc(r.config.Pools, func(o capacity.Pool) bool { return o.NodeClass == p.NodeClass }); i >= 0 {
		r.errorf("node_class", at("node_class"), "Node class %q already belongs to pool %q.", p.NodeClass, r.config.Pools[i].Name)
	}
}

// domainSizes converts a fanout (nodes per leaf, leaves per spine) to nodes per domain.
func (r *poolsReader) domainSizes(childrenPerDomain map[string]int, at hcl.Range) map[string]int {
	if len(childrenPerDomain) == 0 {
		return nil
	}
	for _, level := range slices.Sorted(maps.Keys(childrenPerDomain)) {
		if !slices.Contains(*r.levels, level) {
			r.errorf("fanout", at, "Unknown level %q: the topology has %s, widest first.", level, strings.Join(*r.levels, ", "))
		}
	}
	sizes := make(map[string]int)
	nodes := 1
	for _, level := range slices.Backward(*r.levels) {
		if childrenPerDomain[level] > 0 {
			nodes = min(nodes*childrenPerDomain[level], maxCount)
			sizes[level] = nodes
		}
	}
	return sizes
}

// autoscaling reads the autoscaling block. It must run after all pools have been read.
func (r *poolsReader) autoscaling(b *hcl.Block) {
	c := r.config
	found := r.reader.read(b.Body, []attribute{
		{name: "max_hourly_cost", set: floatBetween(&c.MaxHourlyCost, 0, maxHourlyCost), def: "0",
			doc: "Limits the total price of all pool nodes and unfilled orders. It must cover the `min` of every pool. 0 is unlimited."},
		{name: "max_spot_share", set: floatBetween(&c.MaxSpotShare, 0, 1), def: "1",
			doc: "The largest share of GPUs on spot nodes. It limits orders and evicts nothing. Gangs that no on-demand pool can run are " +
				"exempt."},
		{name: "scale_down_delay", set: durationBetween(&c.ScaleDownAfter, time.Second, maxScalingDelay), def: `"2m"`,
			doc: "How long nodes must be surplus before they are drained."},
	})
	minimumCost := 0.0
	for _, p := range c.Pools {
		minimumCost += float64(p.Min) * p.Price
	}
	if c.MaxHourlyCost > 0 && minimumCost-c.MaxHourlyCost > minHourlyPrice/2 { // allow for rounding
		r.errorf("max_hourly_cost", found.at["max_hourly_cost"], "The pools cost %.2f an hour at their minimum sizes, which is over the limit.", minimumCost)
	}
}

func nodeCPU(into *cluster.Resources) attribute {
	return attribute{name: "cpu", set: intBetween(&into.CPUMHz, 1, 100*maxCount), def: "unlimited",
		doc: "The allocatable CPU of each node, in MHz."}
}

func nodeMemory(into *cluster.Resources) attribute {
	return attribute{name: "memory", set: decode.Into(&into.MemoryMiB, decode.MiB(maxHostMemoryMiB)), def: "unlimited",
		doc: "The allocatable memory of each node."}
}

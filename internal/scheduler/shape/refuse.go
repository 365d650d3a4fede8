package shape

import (
	"fmt"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/gpumodel"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/placement"
)

// UnknownTier returns the error for a gang whose tier is not configured.
func UnknownTier(name string, tiers []contract.Tier) error {
	names := make([]string, len(tiers))
	for i, t := range slices.SortedStableFunc(slices.Values(tiers), contract.ByPriority) {
		names[i] = t.Name
	}
	return gang.UnknownTier.Refuse("tier", "%q is not configured; valid tiers are %s", name, strings.Join(names, ", "))
}

// Request returns the placement request for one size of a gang. A size below gpus_per_node has one member. If the
// idle, healthy cluster could never run the request, the error is a *gang.RefusedError.
func (f Feasibility) Request(g contract.Gang, gpus int) (placement.Request, error) {
	s := g.Spec
	r := placement.Request{PerNode: s.GPUsPerNode, GPU: s.GPU, MemoryMiB: s.GPUMemoryMiB, Need: s.NodeNeed(), Segment: s.Topology.Segment,
		Avoid: g.Avoid, Within: f.Cluster.Subsets(g.Within), NoSpot: s.Checkpoint == nil && len(s.Nodes) == 0}
	if g.Upload == contract.UploadAtHome {
		r.Home = slices.Sorted(slices.Values(g.HomeNodes()))
	}
	if r.PerNode == 0 {
		r.PerNode = s.PerNode(f.Placer.LargestNode(s))
	}
	if gpus < r.PerNode {
		r.PerNode = gpus
	}
	r.Members = gpus / max(r.PerNode, 1)
	if s.Sharing() > 1 {
		r.Members = s.NodeCount()
		r.PerNode = s.Sharing() * s.GPUsPerNode
		r.Spare = r.Footprint() - gpus
	}
	if r.Segment > 0 && r.Members%r.Segment != 0 {
		r.Segment = 0 // A size that does not divide into segments is placed without them.
	}
	if err := f.SetLevels(&r, g); err != nil {
		return r, err
	}
	if !g.Accepted && (r.PerNode == 0 || !f.Placer.EverFits(r)) {
		return r, f.neverFitsError(s, r)
	}
	return r, nil
}

// neverFitsError returns the error for a request that the idle, healthy cluster could not run. It reports the first
// reason that applies, from the GPU model up to the topology.
func (f Feasibility) neverFitsError(s *gang.Spec, r placement.Request) error {
	models := f.Cluster.Models()
	if len(models) == 0 {
		return gang.Unschedulable.Refuse("gpus", "%d requested, but no node has reported a GPU yet", s.GPUs)
	}
	if !slices.ContainsFunc(models, func(model string) bool { return gpumodel.Matches(r.GPU, model) }) {
		return gang.Unschedulable.Refuse("gpu", "unknown GPU model %q; the cluster has %s", r.GPU, strings.Join(models, ", "))
	}
	if r.NoSpot && f.Cluster.SpotNodes() > 0 {
		saving := *s
		saving.Checkpoint = new(gang.Checkpoint)
		if f.wouldRun(saving) {
			return gang.Unschedulable.Refuse("checkpoint", "the gang fits only with spot nodes, which require a checkpoint block")
		}
	}
	have := f.inventory(r)
	switch {
	case have.memoryMiB < r.MemoryMiB && r.GPU != "":
		return gang.Unschedulable.Refuse("gpu_memory", "%s requested, but no %s has more than %s", formatMemory(r.MemoryMiB), r.GPU, formatMemory(have.memoryMiB))
	case have.memoryMiB < r.MemoryMiB:
		return gang.Unschedulable.Refuse("gpu_memory", "%s requested, but the largest GPU has %s (%s)", formatMemory(r.MemoryMiB), formatMemory(have.memoryMiB), have.memoryModel)
	case s.Sharing() > 1 && have.widest < r.PerNode:
		return gang.Unschedulable.Refuse(gang.FieldMembersPerNode, "%d members need %d GPUs, but the largest node has %d", s.Sharing(), r.PerNode, have.widest)
	case s.Sharing() > 1 && !f.hasResources(r):
		return gang.Unschedulable.Refuse(gang.FieldMembersPerNode, "%d members need %s, but no node has that much allocatable", s.Sharing(), formatNeed(r.Need))
	case !f.hasResources(r):
		return gang.Unschedulable.Refuse("template", "each member needs %s, but no node with enough GPUs has that much allocatable", formatNeed(r.Need))
	case have.gpus < s.GPUs:
		return gang.Unschedulable.Refuse("gpus", "%d requested, but the cluster has %d%s%s on %s",
			s.GPUs, have.gpus, ofModel(r.GPU), withMemory(r.MemoryMiB), formatNodes(have.nodes))
	case have.mostOfOneModel < s.GPUs:
		return gang.Unschedulable.Refuse("gpus", "%d requested, but the cluster has at most %d of one model (%s): a gang cannot mix GPU models",
			s.GPUs, have.mostOfOneModel, have.oneModel)
	case have.widest < r.PerNode:
		return gang.Unschedulable.Refuse("gpus_per_node", "%d requested, but the largest node has %d GPUs%s%s",
			r.PerNode, have.widest, ofModel(r.GPU), withMemory(r.MemoryMiB))
	}
	return f.layoutError(s, r, have.widest)
}

// hasResources reports whether some node with enough GPUs for a member also has the CPU and memory. It is also true
// if no node has enough GPUs.
func (f Feasibility) hasResources(r placement.Request) bool {
	hasEnoughGPUs := false
	for _, n := range f.Cluster.Nodes() {
		if !gpumodel.Matches(r.GPU, n.Model) || n.All().Count() < max(1, r.PerNode) {
			continue
		}
		if n.Fits(cluster.Total, r.Need) {
			return true
		}
		hasEnoughGPUs = true
	}
	return !hasEnoughGPUs
}

// formatNeed formats a member's CPU and memory.
func formatNeed(n gang.Need) string {
	var parts []string
	if n.CPUMHz > 0 {
		parts = append(parts, fmt.Sprintf("%d MHz of CPU", n.CPUMHz))
	}
	if n.Cores > 0 {
		parts = append(parts, fmt.Sprintf("%d cores", n.Cores))
	}
	if n.MemoryMiB > 0 {
		parts = append(parts, formatMemory(n.MemoryMiB)+" of memory")
	}
	return strings.Join(parts, " and ")
}

// inventory totals the cluster's GPUs for a request, regardless of where they are.
type inventory struct {
	memoryMiB      int // the largest GPU memory, regardless of the requested memory
	memoryModel    string
	gpus, nodes    int // the GPUs with enough memory, and their nodes
	mostOfOneModel int // the most such GPUs of one model
	oneModel       string
	widest         int // the most such GPUs on one node
}

func (f Feasibility) inventory(r placement.Request) inventory {
	var out inventory
	for _, model := range f.Placer.ModelsFor(r) {
		gpus := 0
		for _, n := range f.Cluster.Nodes() {
			if n.Model != model {
				continue
			}
			if n.MemoryMiB > out.memoryMiB {
				out.memoryMiB = n.MemoryMiB
				out.memoryModel = model
			}
			if n.MemoryMiB >= r.MemoryMiB {
				gpus += len(n.GPUs)
				out.nodes++
				out.widest = max(out.widest, len(n.GPUs))
			}
		}
		out.gpus += gpus
		if gpus > out.mostOfOneModel {
			out.mostOfOneModel = gpus
			out.oneModel = model
		}
	}
	return out
}

// layoutError returns the error for a request that has enough GPUs in total, but not in the required layout.
func (f Feasibility) layoutError(s *gang.Spec, r placement.Request, widest int) error {
	maxNodes := 0
	for _, m := range f.Placer.ModelsFor(r) {
		f.Placer.Descend(f.Cluster.Root(), -1, r.Require, func(*cluster.Domain) bool { return true }, func(d *cluster.Domain) {
			maxNodes = max(maxNodes, len(f.Placer.Eligible(d, r, m, cluster.Total)))
		})
	}
	needs := fmt.Sprintf("%d as %d x %d need", s.GPUs, r.Members, r.PerNode)
	if s.GPUsPerNode == 0 && r.PerNode < widest {
		needs = fmt.Sprintf("%d divide only into members of %s GPUs on nodes of %d; gpus_per_node = %d was chosen, which needs",
			s.GPUs, formatAlternatives(divisors(s.GPUs, widest)), widest, r.PerNode)
	}
	available := fmt.Sprintf("there are %d", maxNodes)
	if maxNodes == 1 {
		available = "there is 1"
	}
	if r.Require >= 0 {
		available = fmt.Sprintf("no %s has more than %d", f.Cluster.Levels()[r.Require], maxNodes)
	}
	return gang.Unschedulable.Refuse("gpus", "%s %s with %d GPUs each%s%s%s, and %s%s",
		needs, formatNodes(r.Members), r.PerNode, ofModel(r.GPU), withMemory(r.MemoryMiB), f.describeConstraints(r), available, f.suggestFixes(s, r, maxNodes))
}

// suggestFixes lists the changes to a single attribute that would let the gang run, as the end of a message.
func (f Feasibility) suggestFixes(s *gang.Spec, r placement.Request, maxNodes int) string {
	// Do not suggest fewer, larger allocations, which would skip some of the job's shards.
	if s.Overrides != nil && s.Overrides.Jobspec != nil && s.Sharing() == 1 {
		return "; allocations share a node only if its GPUs, CPU and memory suffice, and not with distinct_hosts or a static port"
	}
	var fixes []string
	for _, perNode := range slices.Backward(divisors(s.GPUs, cluster.MaxGPUsPerNode)) {
		other := *s
		other.GPUsPerNode = perNode
		if perNode != r.PerNode && f.wouldRun(other) {
			fixes = append(fixes, fmt.Sprintf("gpus_per_node = %d", perNode))
			break
		}
	}
	if fix := f.suggestWiderLevel(r, f.Placer.EverFits); fix != "" && r.GPUs() == s.GPUs {
		fixes = append(fixes, fix)
	}
	if counts := f.countsNear(s, r, maxNodes); len(counts) > 0 {
		fixes = append(fixes, "gpus = "+formatAlternatives(counts))
	}
	if len(fixes) == 0 {
		return ""
	}
	return "; it would fit with " + strings.Join(fixes, ", or with ")
}

// maxCountsTried limits the search for a GPU count that would fit, in each direction from the requested count.
const maxCountsTried = 8

// countsNear finds the next smaller and the next larger number of GPUs that
// would fit.
func (f Feasibility) countsNear(s *gang.Spec, r placement.Request, maxNodes int) []int {
	try := func(n int) bool {
		other := *s
		other.GPUs = n
		return n > 0 && n <= gang.MaxGPUs && f.wouldRun(other)
	}
	var out []int
	for delta := 1; delta <= maxCountsTried && len(out) == 0; delta++ {
		if try(s.GPUs - delta) {
			out = append(out, s.GPUs-delta)
		}
	}
	if whole := maxNodes * r.PerNode; len(out) == 0 && whole < s.GPUs && try(whole) {
		out = append(out, whole)
	}
	for delta := 1; delta <= maxCountsTried; delta++ {
		if try(s.GPUs + delta) {
			return append(out, s.GPUs+delta)
		}
	}
	return out
}

// wouldRun reports whether the idle, healthy cluster could run a gang.
func (f Feasibility) wouldRun(s gang.Spec) bool {
	r, err := f.Request(contract.Gang{Spec: &s, Accepted: true}, s.GPUs)
	return err == nil && r.PerNode > 0 && r.GPUs() == s.GPUs && f.Placer.EverFits(r)
}

// divisors returns the divisors of n up to limit, in ascending order.
func divisors(n, limit int) []int {
	var out []int
	for k := 1; k <= min(n, limit); k++ {
		if n%k == 0 {
			out = append(out, k)
		}
	}
	return out
}

// formatAlternatives formats numbers as "1, 2 or 4".
func formatAlternatives(numbers []int) string {
	text := ""
	for i, n := range numbers {
		switch {
		case i == 0:
		case i == len(numbers)-1:
			text += " or "
		default:
			text += ", "
		}
		text += fmt.Sprint(n)
	}
	return text
}

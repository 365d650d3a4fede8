package shape

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
)

// DescribeResourceShortage describes the best of the nodes that have enough GPUs for a member but too little CPU or
// memory. It returns "" if there is no such node.
func (f Feasibility) DescribeResourceShortage(r placement.Request) string {
	r = f.Placer.RelaxAvoid(r)
	var best *cluster.Node
	others := 0
	for _, model := range f.Placer.ModelsFor(r) {
		if r.PerNode == 0 || !f.Placer.ResourceLimited(&r, model) {
			continue
		}
		free := r
		free.Need = gang.Need{}
		for _, n := range f.Placer.Eligible(f.Cluster.Root(), free, model, cluster.Free) {
			if !placement.LacksResources(n, r) {
				continue
			}
			others++
			if best == nil || n.Remaining(cluster.Free).MemoryMiB > best.Remaining(cluster.Free).MemoryMiB {
				best = n
			}
		}
	}
	if best == nil {
		return ""
	}
	suffix := ""
	others--
	if others > 0 {
		suffix = fmt.Sprintf(" (likewise on %s more)", formatNodes(others))
	}
	left, needed := describeMissing(best, r.Need)
	return fmt.Sprintf("; %s has %d free GPUs and %s left, but a member needs %s%s", best.Name, best.Free().Count(), left, needed, suffix)
}

// describeMissing formats the remaining and the needed amount of the resource that a node lacks for a member.
func describeMissing(n *cluster.Node, need gang.Need) (left, needed string) {
	has := n.Remaining(cluster.Free)
	cost := n.Cost(need)
	if n.Capacity.MemoryMiB > 0 && cost.MemoryMiB > has.MemoryMiB {
		return formatMemory(max(0, has.MemoryMiB)) + " of memory", formatMemory(cost.MemoryMiB)
	}
	needed = fmt.Sprintf("%d MHz", cost.CPUMHz)
	if need.Cores > 0 {
		needed = fmt.Sprintf("%d cores (%s)", need.Cores, needed)
	}
	return fmt.Sprintf("%d MHz of CPU", max(0, has.CPUMHz)), needed
}

// AwaitsRecovery is the suffix of the wait reason of a gang that would not fit on the usable nodes even if they were idle.
const AwaitsRecovery = "; it cannot start until unavailable nodes or GPUs recover"

// DescribeShortage returns a message that states what a request needs and what is available.
func (f Feasibility) DescribeShortage(r placement.Request, s placement.Shortage) string {
	if r.Missing != "" {
		return fmt.Sprintf("topology.require: the cluster no longer has the level %q: it has %v, widest first", r.Missing, f.Cluster.Levels())
	}
	if r.Require >= 0 && r.Require == f.Require.Level && !f.Placer.CouldRun(r) {
		if fix := f.suggestWiderLevel(r, f.Placer.CouldRun); fix != "" {
			return fmt.Sprintf("needs %s%s, but no %s has enough usable nodes (it would fit with %s)%s", describeGPUs(r, ""), f.describeConstraints(r), f.Require.name, fix, AwaitsRecovery)
		}
	}
	have := f.describeAvailable(s.Model)
	switch s.Code {
	case client.WaitConstraint:
		return "needs " + describeGPUs(r, "") + f.describeConstraints(r) + "; too few usable nodes qualify"
	case client.WaitTopology, client.WaitFragmented:
		each := ""
		if r.Members > 1 {
			each = " each"
		}
		return fmt.Sprintf("needs %s with %d free GPUs%s%s; %s (%s)", formatNodes(r.Members), r.PerNode, each, f.describeConstraints(r), f.describeBestMatch(r, s), have)
	case client.WaitGPUModel:
		kind := " of one model"
		if r.GPU != "" {
			kind = ofModel(r.GPU)
		}
		switch {
		case f.Cluster.Root().GPUs(cluster.Usable, s.Model) == 0:
		case r.MemoryMiB == 0:
			have = fmt.Sprintf("it fits only across different GPU models (%s)", have)
		default:
			have = fmt.Sprintf("the free GPUs have too little memory or are of different models (%s)", have)
		}
		return "needs " + describeGPUs(r, kind+withMemory(r.MemoryMiB)) + f.describeConstraints(r) + "; " + have
	}
	bare := r
	bare.Need = gang.Need{} // DescribeResourceShortage covers CPU and memory
	if !f.Placer.CouldRun(bare) {
		have += AwaitsRecovery
	}
	return "needs " + describeGPUs(r, "") + f.describeConstraints(r) + "; " + have
}

// describeAvailable describes the free and usable GPUs of a model in the whole cluster.
func (f Feasibility) describeAvailable(model string) string {
	root := f.Cluster.Root()
	free := root.GPUs(cluster.Free, model)
	usable := root.GPUs(cluster.Usable, model)
	model = cmp.Or(model, "GPU")
	if usable == 0 {
		return fmt.Sprintf("no healthy %s is available", model)
	}
	return fmt.Sprintf("%d of %d usable %s are free", free, usable, model)
}

// describeConstraints describes where a request's members may run, as the end of a phrase.
func (f Feasibility) describeConstraints(r placement.Request) string {
	text := ""
	if r.Require >= 0 {
		text = " in one " + f.Cluster.Levels()[r.Require]
	}
	var avoid []string
	for _, id := range f.Placer.RelaxAvoid(r).Avoid {
		if n := f.Cluster.Node(id); n != nil {
			id = n.Name
		}
		avoid = append(avoid, id)
	}
	if len(avoid) > 0 {
		text += fmt.Sprintf(" outside %s, where it failed", strings.Join(avoid, ", "))
	}
	if r.NoSpot && f.Cluster.SpotNodes() > 0 {
		text += " outside spot nodes, which require a checkpoint block"
	}
	return text + f.describeSets(r.Within)
}

// describeBestMatch describes how close the best domain is to fitting the request.
func (f Feasibility) describeBestMatch(r placement.Request, s placement.Shortage) string {
	switch {
	case s.Nodes <= 0:
		return "no node qualifies"
	case r.Require < 0 && s.Nodes == 1:
		return "only 1 qualifies"
	case r.Require < 0:
		return fmt.Sprintf("only %d qualify", s.Nodes)
	}
	return fmt.Sprintf("%s is the best match, with %d", domainPath(s.Domain), s.Nodes)
}

// describeGPUs describes a request's GPUs and their division among nodes. kind is a qualifier such as " of model H100".
func describeGPUs(r placement.Request, kind string) string {
	gpus := fmt.Sprintf("%d GPUs%s", r.Members*max(r.PerNode, 1), kind)
	if r.Members*r.PerNode == 1 {
		gpus = "1 GPU" + kind
	}
	switch {
	case r.PerNode == 0: // the member size is not known yet
		return gpus
	case r.Members == 1:
		return gpus + " on one node"
	}
	return fmt.Sprintf("%s (%s x %d)", gpus, formatNodes(r.Members), r.PerNode)
}

func formatNodes(n int) string {
	if n == 1 {
		return "1 node"
	}
	return fmt.Sprintf("%d nodes", n)
}

func ofModel(model string) string {
	if model == "" {
		return ""
	}
	return " of model " + model
}

func withMemory(mib int) string {
	if mib == 0 {
		return ""
	}
	return " with " + formatMemory(mib) + " each"
}

func formatMemory(mib int) string {
	if mib%1024 == 0 {
		return fmt.Sprintf("%d GiB", mib/1024)
	}
	return fmt.Sprintf("%d MiB", mib)
}

// domainPath returns a domain's name with those of its ancestors, such as "s0/l1".
func domainPath(d *cluster.Domain) string {
	if d == nil || d.Parent == nil {
		return "the cluster"
	}
	if d.Parent.Parent == nil {
		return d.Name
	}
	return domainPath(d.Parent) + "/" + d.Name
}

// describeSets describes the sets that exclude nodes, as the end of a phrase.
func (f Feasibility) describeSets(within cluster.Subsets) string {
	var parts []string
	for _, s := range within {
		if s.ExcludedNodes() == 0 {
			continue
		}
		members := 0
		total := 0
		for _, n := range f.Cluster.Nodes() {
			if len(n.GPUs) > 0 {
				members += btoi(s.Has(n))
				total++
			}
		}
		parts = append(parts, fmt.Sprintf("%s (%d of %s)", s, members, formatNodes(total)))
	}
	if len(parts) == 0 {
		return ""
	}
	return ", restricted to " + strings.Join(parts, " and to ")
}

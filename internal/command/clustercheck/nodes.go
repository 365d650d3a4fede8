package clustercheck

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/check"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/lookup"
	"github.com/gangd/gangd/internal/command/internal/view"
	"github.com/gangd/gangd/internal/gang"
)

// nodesToCheck returns the selected nodes that can run gangs, in topology order, and the nodes and GPUs that are
// skipped.
func nodesToCheck(selected []client.NodeStatus, named map[string]bool) (nodes []*check.Node, skipped []check.Skipped) {
	seen := make(map[string]bool)
	for _, n := range selected {
		node, unusable := toCheckNode(n)
		// Skipping a node fails the check if the user named the node, or if gangd's own health checks have already
		// found the node or one of its GPUs faulty.
		skip := check.Skipped{Node: n.Name, Fails: named[n.ID] || n.FailedCheck != ""}
		faultyGPU := slices.ContainsFunc(n.GPUs, func(g client.GPUStatus) bool { return !g.Healthy && g.Job == "" })
		switch {
		case len(n.GPUs) == 0 && !named[n.ID]:
			continue
		case n.State != "ready" && n.State != "full":
			skip.Reason = strings.TrimSuffix("it is "+n.State+": "+n.Why, ": ")
		case seen[n.Name]:
			skip.Reason = fmt.Sprintf("node %s has the same name as another one", display.ShortID(n.ID))
			skip.Fails = true
		case len(node.GPUs) == 0:
			skip.Reason = cmp.Or(strings.Join(unusable, "; "), "it has no GPUs")
			skip.Fails = skip.Fails || faultyGPU
		default:
			nodes = append(nodes, node)
			seen[n.Name] = true
			skip.Reason = strings.Join(unusable, "; ")
			skip.Fails = faultyGPU
		}
		if skip.Reason != "" {
			skip.Reason = redact(skip.Reason)
			skipped = append(skipped, skip)
		}
	}
	return nodes, skipped
}

// selectNodes returns the nodes that -node or -domain selects, and the set of IDs that -node names.
func selectNodes(cluster client.Cluster, o checkOptions) (selected []client.NodeStatus, named map[string]bool, err error) {
	named = make(map[string]bool)
	for _, name := range o.nodes {
		n, err := lookup.Node(cluster.Nodes, name)
		if err != nil {
			return nil, nil, err
		}
		named[n.ID] = true
	}
	level, domain, _ := strings.Cut(o.domain, "=")
	inDomain := func(n client.NodeStatus) bool { return domain != "" && domainOf(n, cluster.Levels, level) == domain }
	if o.domain != "" && !slices.ContainsFunc(cluster.Nodes, inDomain) {
		return nil, nil, fmt.Errorf(`no node is in -domain %q; give LEVEL=NAME, such as leaf=l3, as "gangd nodes" shows them`, o.domain)
	}
	for _, n := range cluster.Nodes {
		if named[n.ID] || inDomain(n) || len(o.nodes) == 0 && o.domain == "" {
			selected = append(selected, n)
		}
	}
	slices.SortFunc(selected, view.CompareNodes)
	return selected, named, nil
}

func domainOf(n client.NodeStatus, levels []string, level string) string {
	if i := slices.Index(levels, level); i >= 0 && i < len(n.Domains) {
		return n.Domains[i]
	}
	if level == gang.LevelDatacenter {
		return n.Datacenter
	}
	return ""
}

// toCheckNode returns a node with the GPUs that one gang can use, and the reasons why its other GPUs are unusable.
func toCheckNode(n client.NodeStatus) (node *check.Node, unusable []string) {
	node = &check.Node{Name: n.Name, Fabric: n.Fabric, Domains: n.Domains, Plugin: n.Plugin, Model: mainModel(n.GPUs)}
	for _, g := range n.GPUs {
		switch {
		case g.Job != "":
			unusable = append(unusable, fmt.Sprintf("GPU %d belongs to the Nomad job %s", g.Index, g.Job))
		case !g.Healthy:
			unusable = append(unusable, fmt.Sprintf("GPU %d is out of service (%s)", g.Index, g.Reason))
		case g.Model != node.Model:
			unusable = append(unusable, fmt.Sprintf("GPU %d is of another model, %s", g.Index, g.Model))
		default:
			node.GPUs = append(node.GPUs, check.GPU{Index: g.Index, UUID: g.UUID})
		}
	}
	return node, unusable
}

// mainModel returns the model whose usable GPUs have the most memory. A workstation's first GPU may only drive its display.
func mainModel(gpus []client.GPUStatus) (model string) {
	memory := make(map[string]int)
	for _, g := range gpus {
		if g.Job != "" || !g.Healthy {
			continue
		}
		memory[g.Model] += g.MemoryMiB
		if model == "" || memory[g.Model] > memory[model] {
			model = g.Model
		}
	}
	return model
}

package chart

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// maxNodeGroups limits the rows of the heat map.
const maxNodeGroups = 64

// nodeGroups holds the rows of the heat map, in topology order. Each row is one node if there are at most
// maxNodeGroups nodes. Otherwise each row is a domain of the narrowest level, or a fixed number of nodes if there are
// too many domains.
type nodeGroups struct {
	kind       string // kind describes what a row is, such as "a node".
	rows       []*nodeGroup
	byNode     map[string]*nodeGroup // byNode maps a node ID to its row.
	capacities map[string]float64    // capacities maps a node ID to its last reported usable GPUs.
}

// nodeGroup is one row of the heat map.
type nodeGroup struct {
	name       string
	domain     string // domain is the domainPath of the row's first node.
	gpus       float64
	heldGPUs   *gauge
	usableGPUs *gauge
}

func newNodeGroups(s *config.Scenario, axis *timeline) *nodeGroups {
	groups := &nodeGroups{byNode: make(map[string]*nodeGroup), capacities: make(map[string]float64)}
	nodes := inTopologyOrder(s.Nodes)
	groups.kind = "a node"
	rowKey := func(i int) string { return nodes[i].ID }
	if domains := countLeaves(nodes); len(nodes) > maxNodeGroups && domains <= maxNodeGroups {
		groups.kind = "a " + s.Rules.Levels[len(s.Rules.Levels)-1]
		rowKey = func(i int) string { return domainPath(nodes[i]) }
	} else if len(nodes) > maxNodeGroups {
		size := (len(nodes) + maxNodeGroups - 1) / maxNodeGroups
		groups.kind = fmt.Sprintf("%d nodes", size)
		rowKey = func(i int) string { return nodes[i/size*size].ID }
	}
	for i, n := range nodes {
		if i == 0 || rowKey(i) != rowKey(i-1) {
			name := rowKey(i)
			groups.rows = append(groups.rows, &nodeGroup{name: name[strings.LastIndexByte(name, '\x00')+1:], domain: domainPath(n), heldGPUs: newGauge(axis), usableGPUs: newGauge(axis)})
		}
		row := groups.rows[len(groups.rows)-1]
		row.gpus += float64(len(n.GPUs))
		groups.byNode[n.ID] = row
	}
	return groups
}

// domainPath returns the names of a node's domains, widest first, joined with NUL bytes.
func domainPath(n cluster.Spec) string { return strings.Join(n.Domains, "\x00") }

// countLeaves counts the domains of the narrowest level.
func countLeaves(nodes []cluster.Spec) int {
	seen := make(map[string]bool)
	for _, n := range nodes {
		seen[domainPath(n)] = true
	}
	return len(seen)
}

// inTopologyOrder returns the nodes grouped by domain at every level. Domains are in the order of their first node.
func inTopologyOrder(nodes []cluster.Spec) []cluster.Spec {
	first := make(map[string]int)
	positions := make(map[string][]int, len(nodes))
	for i, n := range nodes {
		var position []int
		for depth := range n.Domains {
			key := strings.Join(n.Domains[:depth+1], "\x00")
			if _, seen := first[key]; !seen {
				first[key] = i
			}
			position = append(position, first[key])
		}
		positions[n.ID] = append(position, i)
	}
	out := slices.Clone(nodes)
	slices.SortFunc(out, func(a, b cluster.Spec) int { return slices.Compare(positions[a.ID], positions[b.ID]) })
	return out
}

// setCapacity sets a node's number of usable GPUs, and returns the change.
func (groups *nodeGroups) setCapacity(at time.Duration, node string, gpus float64) float64 {
	delta := gpus - groups.capacities[node]
	groups.capacities[node] = gpus
	groups.byNode[node].usableGPUs.add(at, delta)
	return delta
}

// addHeld changes the number of allocated GPUs in a node's row.
func (groups *nodeGroups) addHeld(at time.Duration, node string, delta float64) {
	groups.byNode[node].heldGPUs.add(at, delta)
}

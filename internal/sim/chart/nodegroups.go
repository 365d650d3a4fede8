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

// nodeGroups holds the rows of the heat map, in topology order. A row is one node if there are few nodes, or else a
// domain of the narrowest level, or else a fixed number of nodes.
type nodeGroups struct {
	kind       string // describes a row, such as "a node"
	rows       []*nodeGroup
	byNode     map[string]*nodeGroup // by node ID
	capacities map[string]float64    // the last reported capacity, by node ID
}

// nodeGroup is one row of the heat map.
type nodeGroup struct {
	name   string
	domain string // the path of its first node's narrowest domain
	gpus   float64
	held   *gauge
	usable *gauge
}

func newNodeGroups(s *config.Scenario, on *timeline) *nodeGroups {
	p := &nodeGroups{byNode: make(map[string]*nodeGroup), capacities: make(map[string]float64)}
	nodes := inTopologyOrder(s.Nodes)
	p.kind = "a node"
	part := func(i int) string { return nodes[i].ID }
	if domains := countLeaves(nodes); len(nodes) > maxNodeGroups && domains <= maxNodeGroups {
		p.kind = "a " + s.Rules.Levels[len(s.Rules.Levels)-1]
		part = func(i int) string { return domainPath(nodes[i]) }
	} else if len(nodes) > maxNodeGroups {
		size := (len(nodes) + maxNodeGroups - 1) / maxNodeGroups
		p.kind = fmt.Sprintf("%d nodes", size)
		part = func(i int) string { return nodes[i/size*size].ID }
	}
	for i, n := range nodes {
		if i == 0 || part(i) != part(i-1) {
			name := part(i)
			p.rows = append(p.rows, &nodeGroup{name: name[strings.LastIndexByte(name, '\x00')+1:], domain: domainPath(n), held: newGauge(on), usable: newGauge(on)})
		}
		row := p.rows[len(p.rows)-1]
		row.gpus += float64(len(n.GPUs))
		p.byNode[n.ID] = row
	}
	return p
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
		var at []int
		for depth := range n.Domains {
			key := strings.Join(n.Domains[:depth+1], "\x00")
			if _, seen := first[key]; !seen {
				first[key] = i
			}
			at = append(at, first[key])
		}
		positions[n.ID] = append(at, i)
	}
	out := slices.Clone(nodes)
	slices.SortFunc(out, func(a, b cluster.Spec) int { return slices.Compare(positions[a.ID], positions[b.ID]) })
	return out
}

// capacity sets a node's number of usable GPUs, and returns the change.
func (p *nodeGroups) capacity(at time.Duration, node string, gpus float64) float64 {
	by := gpus - p.capacities[node]
	p.capacities[node] = gpus
	p.byNode[node].usable.add(at, by)
	return by
}

func (p *nodeGroups) hold(at time.Duration, node string, by float64) { p.byNode[node].held.add(at, by) }

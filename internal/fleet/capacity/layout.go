package capacity

import (
	"fmt"
	"maps"
	"slices"
)

// layout predicts the topology domains of a pool's next nodes. It assumes that they fill the domains in use before
// they open new ones.
type layout struct {
	pool   *Pool
	levels []string
	// nodes counts the nodes in each domain, and children lists its subdomains. Both are keyed by domain path.
	nodes    map[string]int
	children map[string][]string
}

func newLayout(p *Pool, levels []string) layout {
	return layout{p, levels, make(map[string]int), make(map[string][]string)}
}

func (l layout) clone() layout {
	l.nodes = maps.Clone(l.nodes)
	l.children = maps.Clone(l.children)
	return l
}

// paths returns the full path of each domain, because domain names are unique only within their parent.
func paths(domains []string) []string {
	out := make([]string, len(domains))
	parent := ""
	for i, name := range domains {
		parent += "/" + name
		out[i] = parent
	}
	return out
}

func (l *layout) add(domains []string) {
	parent := ""
	for _, path := range domains {
		l.nodes[path]++
		if l.nodes[path] == 1 {
			l.children[parent] = append(slices.Clip(l.children[parent]), path)
		}
		parent = path
	}
}

// next adds a node and returns its domains.
func (l *layout) next() []string {
	domains := make([]string, len(l.levels))
	parent := ""
	for i, level := range l.levels {
		size := l.pool.DomainSize[level]
		siblings := l.children[parent]
		if at := slices.IndexFunc(siblings, func(path string) bool { return size == 0 || l.nodes[path] < size }); at >= 0 {
			parent = siblings[at]
		} else {
			parent = fmt.Sprintf("%s/%s#%d", parent, l.pool.Name, len(siblings))
		}
		domains[i] = parent
	}
	l.add(domains)
	return domains
}

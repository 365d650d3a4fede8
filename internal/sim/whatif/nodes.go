package whatif

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/fleet/capacity"
	"github.com/gangd/gangd/internal/gang/gpumodel"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// NodeChange adds or removes nodes of one kind.
type NodeChange struct {
	// Count is negative to remove nodes.
	Count int
	// Kind is a pool or a GPU model. If it is empty, it is the most common kind of node.
	Kind string
}

// nodeChangeRule requires the sign, because a bare 4 could also mean the new total.
var nodeChangeRule = regexp.MustCompile(`^([+-][1-9]\d{0,3})(?::(.+))?$`)

// ParseNodeChanges parses a comma-separated list of changes, such as "+4" or "+4:H100,-8:A100".
func ParseNodeChanges(text string) ([]NodeChange, error) {
	var changes []NodeChange
	for part := range strings.SplitSeq(text, ",") {
		match := nodeChangeRule.FindStringSubmatch(strings.TrimSpace(part))
		if match == nil {
			return nil, errors.New("expected up to 9999 nodes with a sign, and optionally a GPU model or pool, such as +4, -2 or +4:H100")
		}
		count, _ := strconv.Atoi(match[1]) // the rule admits only numbers
		changes = append(changes, NodeChange{count, match[2]})
	}
	return changes, nil
}

// Apply changes a scenario, and describes the change, as in "4 more H100-80GB nodes". For a pool, it changes the
// maximum.
func (c NodeChange) Apply(s *config.Scenario) (description string, err error) {
	if pool := c.pool(s); pool != nil {
		return c.describe(pool.Name), c.resize(pool)
	}
	candidates := slices.DeleteFunc(slices.Clone(s.Nodes), func(n cluster.Spec) bool { return !gpumodel.Matches(c.Kind, n.GPUs[0].Model) })
	if len(candidates) == 0 {
		return "", c.unknownKind(s)
	}
	kind := mostCommon(candidates, hardwareOf)
	candidates = slices.DeleteFunc(candidates, func(n cluster.Spec) bool { return hardwareOf(n) != hardwareOf(kind) })
	if c.Count > 0 {
		addNodes(s, candidates, c.Count)
		return c.describe(kind.GPUs[0].Model), nil
	}
	if -c.Count > len(candidates) {
		return "", fmt.Errorf("cannot remove %d nodes with %s GPUs: the cluster has %d", -c.Count, hardwareOf(kind), len(candidates))
	}
	if -c.Count == len(s.Nodes) && len(s.Capacity.Pools) == 0 {
		return "", errors.New("no node would remain; to replace nodes, add the new ones first")
	}
	removeNodes(s, candidates, -c.Count)
	return c.describe(kind.GPUs[0].Model), nil
}

func (c NodeChange) describe(kind string) string {
	noun := "nodes"
	if c.Count == 1 || c.Count == -1 {
		noun = "node"
	}
	if c.Count < 0 {
		return fmt.Sprintf("%d fewer %s %s", -c.Count, kind, noun)
	}
	return fmt.Sprintf("%d more %s %s", c.Count, kind, noun)
}

// pool returns the pool that the change names. Without a matching fixed node, it also returns the only pool that has
// the GPU model.
func (c NodeChange) pool(s *config.Scenario) *capacity.Pool {
	var matching []*capacity.Pool
	for i := range s.Capacity.Pools {
		p := &s.Capacity.Pools[i]
		if p.Name == c.Kind {
			return p
		}
		if gpumodel.Matches(c.Kind, p.GPU) {
			matching = append(matching, p)
		}
	}
	hasFixedNode := slices.ContainsFunc(s.Nodes, func(n cluster.Spec) bool { return gpumodel.Matches(c.Kind, n.GPUs[0].Model) })
	if hasFixedNode || len(matching) != 1 {
		return nil
	}
	return matching[0]
}

func (c NodeChange) resize(p *capacity.Pool) error {
	if p.Max+c.Count < 0 {
		return fmt.Errorf("cannot remove %d nodes from pool %s, whose maximum is %d", -c.Count, p.Name, p.Max)
	}
	hasFixedSize := p.Min == p.Max
	p.Max += c.Count
	if hasFixedSize || p.Min > p.Max {
		p.Min = p.Max
	}
	return nil
}

func (c NodeChange) unknownKind(s *config.Scenario) error {
	kinds := make(map[string]bool)
	for _, n := range s.Nodes {
		kinds[n.GPUs[0].Model] = true
	}
	for _, p := range s.Capacity.Pools {
		kinds[p.Name] = true
	}
	if len(kinds) == 0 {
		return errors.New("the cluster has no node to copy: declare one in a node block of -config")
	}
	return fmt.Errorf("name one of the cluster's GPU models or pools (%s), or declare other hardware in a node block of -config",
		strings.Join(slices.Sorted(maps.Keys(kinds)), ", "))
}

func hardwareOf(n cluster.Spec) string { return fmt.Sprintf("%d %s", len(n.GPUs), n.GPUs[0].Model) }

func domainOf(n cluster.Spec) string { return strings.Join(n.Domains, "\x00") }

func countBy(nodes []cluster.Spec, key func(cluster.Spec) string) map[string]int {
	counts := make(map[string]int)
	for _, n := range nodes {
		counts[key(n)]++
	}
	return counts
}

// mostCommon returns the first node with the most common key.
func mostCommon(nodes []cluster.Spec, key func(cluster.Spec) string) cluster.Spec {
	counts := countBy(nodes, key)
	return slices.MaxFunc(nodes, func(a, b cluster.Spec) int { return cmp.Compare(counts[key(a)], counts[key(b)]) })
}

// inSmallestDomain returns the first node of the narrowest domain that has the fewest nodes.
func inSmallestDomain(nodes []cluster.Spec, sizes map[string]int) cluster.Spec {
	return slices.MinFunc(nodes, func(a, b cluster.Spec) int { return cmp.Compare(sizes[domainOf(a)], sizes[domainOf(b)]) })
}

// addNodes adds copies of like nodes, each to the domain that has the fewest. A copy meets the same constraints as its
// original.
func addNodes(s *config.Scenario, like []cluster.Spec, count int) {
	sizes := countBy(like, domainOf)
	for range count {
		original := inSmallestDomain(like, sizes)
		sizes[domainOf(original)]++
		id := fmt.Sprintf("added:%d", len(s.Nodes))
		for slices.ContainsFunc(s.Nodes, func(n cluster.Spec) bool { return n.ID == id }) {
			id += "+" // an earlier change removed nodes
		}
		s.Nodes = append(s.Nodes, healthyCopy(original, id))
		for i, set := range s.Sets {
			if set.Invert && slices.Contains(set.Nodes, original.ID) {
				s.Sets[i].Nodes = append(slices.Clip(set.Nodes), id)
			}
		}
	}
}

// removeNodes empties the smallest domains first, which leaves the largest for wide gangs.
func removeNodes(s *config.Scenario, candidates []cluster.Spec, count int) {
	sizes := countBy(candidates, domainOf)
	slices.Reverse(candidates)
	for range count {
		removed := inSmallestDomain(candidates, sizes)
		sizes[domainOf(removed)]--
		isRemoved := func(n cluster.Spec) bool { return n.ID == removed.ID }
		candidates = slices.DeleteFunc(candidates, isRemoved)
		s.Nodes = slices.DeleteFunc(s.Nodes, isRemoved)
	}
}

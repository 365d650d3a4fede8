package nodesets

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/coordinator/feed"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

const restrictOp = "restrict a gang to its nodes" // names the operation in error messages

// Named maintains a node set in the engine for each list of names in Spec.Nodes. A node that
// is reinstalled under the same name joins the set again.
type Named struct {
	engine *feed.Engine

	sets map[string]*namedSet
}

type namedSet struct {
	names []string
	ids   []string
	// users are the gangs that use the set. Some may have ended.
	users map[gang.ID]bool
}

// NewNamed returns a Named without sets.
func NewNamed(engine *feed.Engine) *Named {
	return &Named{engine: engine, sets: make(map[string]*namedSet)}
}

// SetsOf returns the gang's node set, if it names nodes, and defines it on first use.
func (n *Named) SetsOf(id gang.ID, spec *gang.Spec) []string {
	if len(spec.Nodes) == 0 {
		return nil
	}
	name := namedSetName(spec.Nodes)
	if n.sets[name] == nil {
		definition := n.Definition(spec.Nodes)
		n.sets[name] = &namedSet{names: spec.Nodes, ids: definition.Nodes, users: make(map[gang.ID]bool)}
		n.engine.Report(definition, restrictOp)
	}
	n.sets[name].users[id] = true
	return []string{name}
}

func namedSetName(names []string) string { return fmt.Sprintf("nodes/%q", names) }

// Definition returns the set of the nodes with these names, without defining it in the engine.
func (n *Named) Definition(names []string) scheduler.DefineSet {
	set := scheduler.DefineSet{Name: namedSetName(names), Reason: step.Clip("the nodes " + strings.Join(names, ", "))}
	for _, node := range n.engine.Cluster().Nodes() {
		if slices.Contains(names, node.Name) {
			set.Nodes = append(set.Nodes, node.ID)
		}
	}
	return set
}

// HandleNodeChange redefines the sets that a node has joined or left.
func (n *Named) HandleNodeChange(node cluster.Spec) {
	for _, name := range step.SortedKeys(n.sets) {
		if s := n.sets[name]; slices.Contains(s.names, node.Name) != slices.Contains(s.ids, node.ID) {
			definition := n.Definition(s.names)
			s.ids = definition.Nodes
			n.engine.Report(definition, restrictOp)
		}
	}
}

// Prune drops the sets whose gangs have all ended.
func (n *Named) Prune(state func(gang.ID) gang.State) {
	for _, name := range step.SortedKeys(n.sets) {
		s := n.sets[name]
		maps.DeleteFunc(s.users, func(id gang.ID, _ bool) bool { return state(id).Terminal() })
		if len(s.users) == 0 {
			delete(n.sets, name)
			n.engine.Report(scheduler.DeleteSet{Name: name}, restrictOp)
		}
	}
}

// Check refuses a gang that could never run on the nodes that it names. If the gang has no gpus_per_node, Check
// derives it from those nodes.
func (n *Named) Check(spec *gang.Spec) error {
	if len(spec.Nodes) == 0 {
		return nil
	}
	requiredLevel := n.engine.Rules().RequiredLevel(spec)
	gpus := make(map[string]int)
	domains := make(map[string]string)
	largest := 0
	for _, node := range n.engine.Cluster().Nodes() {
		if slices.Contains(spec.Nodes, node.Name) {
			gpus[node.Name] = max(gpus[node.Name], len(node.GPUs))
			domains[node.Name] = n.engine.Cluster().DomainPath(node, requiredLevel)
			largest = max(largest, len(node.GPUs))
		}
	}
	spec.GPUsPerNode = spec.PerNode(largest)
	largeEnoughNodes := 0
	mostInOneDomain := 0
	inDomain := make(map[string]int)
	for _, name := range spec.Nodes {
		if gpus[name] == 0 {
			return gang.Unschedulable.Refuse("nodes", "no GPU node is named %q; `gangd nodes` lists them", name)
		} else if gpus[name] >= spec.GPUsPerNode {
			largeEnoughNodes++
			inDomain[domains[name]]++
			mostInOneDomain = max(mostInOneDomain, inDomain[domains[name]])
		}
	}
	if largeEnoughNodes < spec.Members() {
		return gang.Unschedulable.Refuse("nodes", "%d GPUs need %d nodes with %d GPUs each, but the list has %d", spec.GPUs, spec.Members(), spec.GPUsPerNode, largeEnoughNodes)
	}
	if mostInOneDomain < spec.Members() {
		return gang.Unschedulable.Refuse("nodes", "the gang needs %d nodes in one %s, but the list has at most %d; name others, or widen topology.require",
			spec.Members(), requiredLevel, mostInOneDomain)
	}
	return nil
}

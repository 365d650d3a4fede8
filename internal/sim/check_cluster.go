package sim

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/gpumodel"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// checkedCluster is the Checker's model of the cluster: which nodes and GPUs are unhealthy when, and which GPUs are allocated.
type checkedCluster struct {
	requiredLevel func(*gang.Spec) string
	at            time.Duration
	levels        []string
	nodes         map[string]*checkedNode
	nodeList      []*checkedNode
	// changes lists the scenario's node events, sorted by time. The entries before next have been applied.
	changes []nodeChange
	next    int
	// laneIdle is nil if lanes never time out. The lanes of the models in hasMinWarm do not time out either.
	laneIdle   *time.Duration
	hasMinWarm map[string]bool
	parks      bool
}

// checkedNode is a node of a checkedCluster.
type checkedNode struct {
	spec          cluster.Spec
	down          bool
	closedReasons int // bits for the reasons why the node takes no new members
	goneAt        time.Duration
	badGPUs       cluster.Mask
	heldGPUs      cluster.Mask
	need          gang.Need // the CPU and memory of all members on the node
	// uses lists the members that ran on the node, oldest first.
	uses []gpuUse
}

// gpuUse records that a member ran on some of a node's GPUs.
type gpuUse struct {
	model, template string
	gpus            cluster.Mask
	ended           time.Duration
}

// nodeChange is a scheduled change to a checkedNode. line is the event's line in the scenario, which breaks ties.
type nodeChange struct {
	at   time.Duration
	line int
	do   func()
}

// These are the bits of checkedNode.closedReasons.
const (
	closedByDrain = 1 << iota
	closedByNotice
)

func newCheckedCluster(s *config.Scenario) *checkedCluster {
	c := &checkedCluster{levels: s.Rules.Levels, requiredLevel: s.Rules.RequiredLevel, nodes: make(map[string]*checkedNode), laneIdle: s.LaneIdle, hasMinWarm: make(map[string]bool), parks: s.ParkedModels > 0}
	for _, m := range s.Rules.Models {
		c.hasMinWarm[m.Name] = m.MinWarm > 0
	}
	for _, spec := range s.Nodes {
		n := &checkedNode{spec: spec}
		c.nodes[spec.ID] = n
		c.nodeList = append(c.nodeList, n)
	}
	for _, e := range s.Events {
		if n := c.nodes[e.Node]; n != nil {
			c.changes = append(c.changes, nodeChange{e.At, e.Line, func() { n.applyEvent(e) }})
		}
		if n := c.nodes[e.Node]; n != nil && e.Kind == config.SpotNotice {
			gone := e.At + e.Notice
			c.changes = append(c.changes, nodeChange{gone, e.Line, func() { n.down = n.down || n.closedReasons&closedByNotice != 0 && n.goneAt == gone }})
		}
	}
	slices.SortStableFunc(c.changes, func(a, b nodeChange) int {
		return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.line, b.line))
	})
	return c
}

func (n *checkedNode) applyEvent(e config.ScenarioEvent) {
	switch e.Kind {
	case config.NodeDown:
		n.down = true
	case config.NodeUp:
		n.down = false
		n.closedReasons = n.closedReasons &^ closedByNotice
	case config.GPUBad:
		n.badGPUs |= 1 << e.GPU
	case config.GPUOK:
		n.badGPUs &^= 1 << e.GPU
	case config.Drain:
		n.closedReasons |= closedByDrain
	case config.Undrain:
		n.closedReasons &^= closedByDrain
	case config.SpotNotice:
		n.closedReasons |= closedByNotice
		n.goneAt = e.At + e.Notice // a later notice replaces an earlier one
	}
}

// lostGPUs returns the allocated GPUs that are unhealthy or on a node that is down.
func (n *checkedNode) lostGPUs() cluster.Mask {
	if n.down {
		return n.heldGPUs
	}
	return n.heldGPUs & n.badGPUs
}

// advance applies the scenario's events up to a time. It returns an error if a lost GPU stayed allocated beyond the
// instant of its failure.
func (c *checkedCluster) advance(to time.Duration) error {
	for ; c.next < len(c.changes) && c.changes[c.next].at <= to; c.next++ {
		if err := c.endInstant(c.changes[c.next].at); err != nil {
			return err
		}
		c.changes[c.next].do()
	}
	return c.endInstant(to)
}

// endInstant moves the clock to a time, after checking that no lost GPU is still allocated.
func (c *checkedCluster) endInstant(to time.Duration) error {
	if to == c.at {
		return nil
	}
	for _, n := range c.nodeList {
		if lost := n.lostGPUs(); lost != 0 {
			return fmt.Errorf("GPUs %v of node %s became unhealthy at %s and are still allocated", lost.Indexes(), n.spec.ID, c.at)
		}
	}
	c.at = to
	return nil
}

func (c *checkedCluster) model(node string) string { return c.nodes[node].spec.GPUs[0].Model }

// allocate gives an attempt its GPUs. It returns an error unless they exist, are free and healthy, and meet the
// gang's requirements.
func (c *checkedCluster) allocate(s *gang.Spec, f Started) error {
	first := c.nodes[f.Members[0].Node]
	warm := 0
	lanes := 0
	for _, m := range f.Members {
		n := c.nodes[m.Node]
		gpus := cluster.MaskOf(m.GPUs)
		switch {
		case n == nil || !cluster.MaskOf(gpuIndexes(n.spec)).Has(gpus) || gpus.Count() != len(m.GPUs):
			return fmt.Errorf("GPUs %v of node %s are not in the cluster", m.GPUs, m.Node)
		case n.heldGPUs&gpus != 0:
			return fmt.Errorf("GPUs %v of node %s are already allocated", (n.heldGPUs & gpus).Indexes(), m.Node)
		case n.down || n.closedReasons != 0 || n.badGPUs&gpus != 0:
			return fmt.Errorf("GPUs %v of node %s are unhealthy, or the node is unschedulable", m.GPUs, m.Node)
		case !gpumodel.Matches(s.GPU, c.model(m.Node)) || c.model(m.Node) != c.model(first.spec.ID):
			return fmt.Errorf("wrong GPU model %s", c.model(m.Node))
		case gpumodel.NominalMemory(n.spec.GPUs[0].MemoryMiB) < s.GPUMemoryMiB:
			return fmt.Errorf("the GPUs of node %s have too little memory", m.Node)
		}
		n.need = n.need.Plus(s.MemberNeed)
		switch has := n.spec.Capacity; {
		case has.CPUMHz > 0 && n.need.CPUMHz > has.CPUMHz:
			return fmt.Errorf("members need %d MHz of CPU on node %s, which has %d", n.need.CPUMHz, m.Node, has.CPUMHz)
		case has.MemoryMiB > 0 && n.need.MemoryMiB > has.MemoryMiB:
			return fmt.Errorf("members need %d MiB of memory on node %s, which has %d", n.need.MemoryMiB, m.Node, has.MemoryMiB)
		}
		if n.canBeWarm(s.Model, gpus) && !c.timedOut(n, s.Model, gpus) {
			warm++
		}
		if last := n.lastUse(gpus); c.parks && last != nil && last.gpus == gpus && last.template == s.Template {
			lanes++
		}
		n.heldGPUs |= gpus
		n.uses = append(n.uses, gpuUse{model: s.Model, template: s.Template, gpus: gpus})
	}
	if f.Warm > warm {
		return fmt.Errorf("%d members are reported as warm, but %d can be", f.Warm, warm)
	}
	if f.Woken > lanes {
		return fmt.Errorf("%d members are reported as woken, but %d reuse a lane that parks", f.Woken, lanes)
	}
	return c.checkTopology(s, f)
}

func (c *checkedCluster) release(s *gang.Spec, f Started) {
	for _, m := range f.Members {
		n := c.nodes[m.Node]
		gpus := cluster.MaskOf(m.GPUs)
		n.heldGPUs &^= gpus
		n.need = n.need.Minus(s.MemberNeed)
		n.lastUse(gpus).ended = c.at
	}
}

// lastUse returns the latest use of any of the GPUs, or nil.
func (n *checkedNode) lastUse(gpus cluster.Mask) *gpuUse {
	for i := len(n.uses) - 1; i >= 0; i-- {
		if n.uses[i].gpus&gpus != 0 {
			return &n.uses[i]
		}
	}
	return nil
}

// timedOut reports whether a model's lane on the GPUs must have closed after lane_idle.
func (c *checkedCluster) timedOut(n *checkedNode, model string, gpus cluster.Mask) bool {
	if c.laneIdle == nil || c.hasMinWarm[model] || slices.Contains(n.spec.Warm, model) {
		return false
	}
	last := n.lastUse(gpus)
	return last == nil || c.at-last.ended >= *c.laneIdle
}

func gpuIndexes(s cluster.Spec) []int {
	var out []int
	for _, gpu := range s.GPUs {
		out = append(out, gpu.Index)
	}
	return out
}

// canBeWarm reports whether the model's weights can be on exactly these GPUs.
func (n *checkedNode) canBeWarm(model string, gpus cluster.Mask) bool {
	if model == "" {
		return false
	}
	warm := slices.Contains(n.spec.Warm, model)
	for _, u := range n.uses {
		warm = u.model == model && u.gpus == gpus || warm && (u.model == model || u.gpus&gpus == 0)
	}
	return warm
}

// checkTopology checks a gang's topology requirements.
func (c *checkedCluster) checkTopology(s *gang.Spec, f Started) error {
	domain := func(i, level int) string {
		return fmt.Sprintf("%q", c.nodes[f.Members[i].Node].spec.Domains[:level+1])
	}
	required := slices.Index(c.levels, c.requiredLevel(s))
	for i := range f.Members {
		if required >= 0 && domain(i, required) != domain(0, required) {
			return fmt.Errorf("its members are not in one %s", c.levels[required])
		}
		segment := s.Topology.Segment
		if segment > 0 && f.GPUs == s.GPUs && domain(i, len(c.levels)-1) != domain(i-i%segment, len(c.levels)-1) {
			return errors.New("a segment spans multiple domains")
		}
	}
	return nil
}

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
	required func(*gang.Spec) string
	at       time.Duration
	levels   []string
	nodes    map[string]*checkedNode
	order    []*checkedNode
	// changes lists the scenario's node events by time. The entries before next have been applied.
	changes []change
	next    int
	// laneIdle is nil if lanes never time out. Models with a min_warm are exempt.
	laneIdle *time.Duration
	exempt   map[string]bool
	parks    bool
}

// checkedNode is a node of a checkedCluster.
type checkedNode struct {
	spec   cluster.Spec
	down   bool
	closed int // the reasons that it takes no new members, as bits
	goneAt time.Duration
	bad    cluster.Mask
	held   cluster.Mask
	need   gang.Need // the CPU and memory of all members on the node
	// uses lists the members that ran on the node, oldest first.
	uses []use
}

type use struct {
	model, template string
	gpus            cluster.Mask
	ended           time.Duration
}

type change struct {
	at   time.Duration
	line int
	do   func()
}

// The bits of checkedNode.closed.
const (
	byDrain = 1 << iota
	byNotice
)

func newCheckedCluster(s *config.Scenario) *checkedCluster {
	g := &checkedCluster{levels: s.Rules.Levels, required: s.Rules.RequiredLevel, nodes: make(map[string]*checkedNode), laneIdle: s.LaneIdle, exempt: make(map[string]bool), parks: s.ParkedModels > 0}
	for _, m := range s.Rules.Models {
		g.exempt[m.Name] = m.MinWarm > 0
	}
	for _, spec := range s.Nodes {
		p := &checkedNode{spec: spec}
		g.nodes[spec.ID] = p
		g.order = append(g.order, p)
	}
	for _, e := range s.Events {
		if p := g.nodes[e.Node]; p != nil {
			g.changes = append(g.changes, change{e.At, e.Line, func() { p.applyEvent(e) }})
		}
		if p := g.nodes[e.Node]; p != nil && e.Kind == config.SpotNotice {
			gone := e.At + e.Notice
			g.changes = append(g.changes, change{gone, e.Line, func() { p.down = p.down || p.closed&byNotice != 0 && p.goneAt == gone }})
		}
	}
	slices.SortStableFunc(g.changes, func(a, b change) int {
		return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.line, b.line))
	})
	return g
}

func (p *checkedNode) applyEvent(e config.ScenarioEvent) {
	switch e.Kind {
	case config.NodeDown:
		p.down = true
	case config.NodeUp:
		p.down = false
		p.closed = p.closed &^ byNotice
	case config.GPUBad:
		p.bad |= 1 << e.GPU
	case config.GPUOK:
		p.bad &^= 1 << e.GPU
	case config.Drain:
		p.closed |= byDrain
	case config.Undrain:
		p.closed &^= byDrain
	case config.SpotNotice:
		p.closed |= byNotice
		p.goneAt = e.At + e.Notice // a later notice replaces an earlier one
	}
}

// lost returns the allocated GPUs that are unhealthy or on a node that is down.
func (p *checkedNode) lost() cluster.Mask {
	if p.down {
		return p.held
	}
	return p.held & p.bad
}

// advance applies the scenario's events up to a time. It returns an error if a lost GPU stayed allocated beyond the
// instant of its failure.
func (g *checkedCluster) advance(to time.Duration) error {
	for ; g.next < len(g.changes) && g.changes[g.next].at <= to; g.next++ {
		if err := g.endInstant(g.changes[g.next].at); err != nil {
			return err
		}
		g.changes[g.next].do()
	}
	return g.endInstant(to)
}

// endInstant moves the clock to a time, after checking that no lost GPU is still allocated.
func (g *checkedCluster) endInstant(to time.Duration) error {
	if to == g.at {
		return nil
	}
	for _, p := range g.order {
		if lost := p.lost(); lost != 0 {
			return fmt.Errorf("GPUs %v of node %s became unhealthy at %s and are still allocated", lost.Indexes(), p.spec.ID, g.at)
		}
	}
	g.at = to
	return nil
}

func (g *checkedCluster) model(node string) string { return g.nodes[node].spec.GPUs[0].Model }

// allocate gives an attempt its GPUs. It returns an error unless they exist, are free and healthy, and meet the
// gang's requirements.
func (g *checkedCluster) allocate(s *gang.Spec, f Started) error {
	first := g.nodes[f.Members[0].Node]
	warm := 0
	lanes := 0
	for _, m := range f.Members {
		p := g.nodes[m.Node]
		gpus := cluster.MaskOf(m.GPUs)
		switch {
		case p == nil || !cluster.MaskOf(gpuIndexes(p.spec)).Has(gpus) || gpus.Count() != len(m.GPUs):
			return fmt.Errorf("GPUs %v of node %s are not in the cluster", m.GPUs, m.Node)
		case p.held&gpus != 0:
			return fmt.Errorf("GPUs %v of node %s are already allocated", (p.held & gpus).Indexes(), m.Node)
		case p.down || p.closed != 0 || p.bad&gpus != 0:
			return fmt.Errorf("GPUs %v of node %s are unhealthy, or the node is unschedulable", m.GPUs, m.Node)
		case !gpumodel.Matches(s.GPU, g.model(m.Node)) || g.model(m.Node) != g.model(first.spec.ID):
			return fmt.Errorf("wrong GPU model %s", g.model(m.Node))
		case gpumodel.NominalMemory(p.spec.GPUs[0].MemoryMiB) < s.GPUMemoryMiB:
			return fmt.Errorf("the GPUs of node %s have too little memory", m.Node)
		}
		p.need = p.need.Plus(s.MemberNeed)
		switch has := p.spec.Capacity; {
		case has.CPUMHz > 0 && p.need.CPUMHz > has.CPUMHz:
			return fmt.Errorf("members need %d MHz of CPU on node %s, which has %d", p.need.CPUMHz, m.Node, has.CPUMHz)
		case has.MemoryMiB > 0 && p.need.MemoryMiB > has.MemoryMiB:
			return fmt.Errorf("members need %d MiB of memory on node %s, which has %d", p.need.MemoryMiB, m.Node, has.MemoryMiB)
		}
		if p.warm(s.Model, gpus) && !g.timedOut(p, s.Model, gpus) {
			warm++
		}
		if last := p.lastUse(gpus); g.parks && last != nil && last.gpus == gpus && last.template == s.Template {
			lanes++
		}
		p.held |= gpus
		p.uses = append(p.uses, use{model: s.Model, template: s.Template, gpus: gpus})
	}
	if f.Warm > warm {
		return fmt.Errorf("%d members are reported as warm, but %d can be", f.Warm, warm)
	}
	if f.Woken > lanes {
		return fmt.Errorf("%d members are reported as woken, but %d reuse a lane that parks", f.Woken, lanes)
	}
	return g.checkTopology(s, f)
}

func (g *checkedCluster) release(s *gang.Spec, f Started) {
	for _, m := range f.Members {
		p := g.nodes[m.Node]
		gpus := cluster.MaskOf(m.GPUs)
		p.held &^= gpus
		p.need = p.need.Minus(s.MemberNeed)
		p.lastUse(gpus).ended = g.at
	}
}

// lastUse returns the latest use of any of the GPUs, or nil.
func (p *checkedNode) lastUse(gpus cluster.Mask) *use {
	for i := len(p.uses) - 1; i >= 0; i-- {
		if p.uses[i].gpus&gpus != 0 {
			return &p.uses[i]
		}
	}
	return nil
}

// timedOut reports whether a model's lane on the GPUs must have closed after lane_idle.
func (g *checkedCluster) timedOut(p *checkedNode, model string, gpus cluster.Mask) bool {
	if g.laneIdle == nil || g.exempt[model] || slices.Contains(p.spec.Warm, model) {
		return false
	}
	last := p.lastUse(gpus)
	return last == nil || g.at-last.ended >= *g.laneIdle
}

func gpuIndexes(s cluster.Spec) []int {
	var out []int
	for _, g := range s.GPUs {
		out = append(out, g.Index)
	}
	return out
}

// warm reports whether the model's weights can be on exactly these GPUs.
func (p *checkedNode) warm(model string, gpus cluster.Mask) bool {
	if model == "" {
		return false
	}
	warm := slices.Contains(p.spec.Warm, model)
	for _, u := range p.uses {
		warm = u.model == model && u.gpus == gpus || warm && (u.model == model || u.gpus&gpus == 0)
	}
	return warm
}

// checkTopology checks a gang's topology requirements.
func (g *checkedCluster) checkTopology(s *gang.Spec, f Started) error {
	domain := func(i, level int) string {
		return fmt.Sprintf("%q", g.nodes[f.Members[i].Node].spec.Domains[:level+1])
	}
	required := slices.Index(g.levels, g.required(s))
	for i := range f.Members {
		if required >= 0 && domain(i, required) != domain(0, required) {
			return fmt.Errorf("its members are not in one %s", g.levels[required])
		}
		segment := s.Topology.Segment
		if segment > 0 && f.GPUs == s.GPUs && domain(i, len(g.levels)-1) != domain(i-i%segment, len(g.levels)-1) {
			return errors.New("a segment spans multiple domains")
		}
	}
	return nil
}

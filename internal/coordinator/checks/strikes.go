package checks

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

const (
	// StrikeWindow is how long a failure or a success counts.
	StrikeWindow = time.Hour
	// SetAsidePeriod is how long a node takes no gangs after repeated gang failures.
	SetAsidePeriod = 10 * time.Minute
	// minStrikes is how many failed gangs make a node suspect. If those gangs are unrelated, the node is set aside,
	// which means that it takes no gangs for SetAsidePeriod.
	minStrikes = 3
	// maxTracked limits the number of gangs, and of workloads, that are remembered.
	maxTracked = 4096
)

// Workload groups gangs that may share a bug.
type Workload struct{ Tenant, Template string }

// Strikes finds nodes on which gangs fail although they work elsewhere. A strike is one such gang. The zero value is
// ready to use.
//
// A gang counts against the nodes that all its failed attempts have in common, so a gang that fails everywhere counts
// against no node. A success on a node clears the node's strikes.
type Strikes struct {
	// firstTenant is the first tenant that was seen, and multiTenant is set once another appears. From then on, a
	// single tenant's gangs cannot set a node aside.
	firstTenant string
	multiTenant bool

	gangs         map[gang.ID]*history
	succeeded     map[Workload]time.Time
	setAsideUntil map[string]time.Time // when each node that is set aside returns to service
	suspects      []Suspect
}

// history holds one gang's recent failures. nodes are the nodes that all its failed attempts have in common.
type history struct {
	workload    Workload
	nodes       []string
	failures    int
	lastFailure time.Time
	// recovered is set once the gang has succeeded on other nodes.
	recovered bool
}

// Suspect is a node on which gangs keep failing.
type Suspect struct {
	Node             string
	Gangs, Workloads int
	SetAside         bool
	// unrelated is true if the gangs belong to several tenants, or use several templates of the only tenant.
	unrelated bool
}

// String describes the evidence. It names no gang or tenant, because all tenants can read it.
func (s Suspect) String() string {
	return fmt.Sprintf("%d gangs failed on this node in the last hour, while they or their templates succeeded on other nodes", s.Gangs)
}

// RecordTenant records that a tenant uses the cluster.
func (s *Strikes) RecordTenant(tenant string) {
	s.firstTenant = cmp.Or(s.firstTenant, tenant)
	s.multiTenant = s.multiTenant || tenant != s.firstTenant
}

// RecordFailure records a failed attempt, and the nodes that may have caused it.
func (s *Strikes) RecordFailure(now time.Time, id gang.ID, w Workload, nodes []string) {
	if s.gangs == nil {
		s.gangs = make(map[gang.ID]*history)
		s.succeeded = make(map[Workload]time.Time)
		s.setAsideUntil = make(map[string]time.Time)
	}
	h := s.gangs[id]
	if h == nil {
		if len(s.gangs) == maxTracked {
			return
		}
		h = &history{workload: w, nodes: slices.Clone(nodes)}
		s.gangs[id] = h
	}
	h.nodes = slices.DeleteFunc(h.nodes, func(n string) bool { return !slices.Contains(nodes, n) })
	h.failures++
	h.lastFailure = now
}

// RecordSuccess records a gang's success on these nodes.
func (s *Strikes) RecordSuccess(now time.Time, id gang.ID, w Workload, nodes []string) {
	if len(s.gangs) == 0 {
		return
	}
	if _, known := s.succeeded[w]; known || len(s.succeeded) < maxTracked {
		s.succeeded[w] = now
	}
	if h := s.gangs[id]; h != nil {
		h.recovered = true
	}
	s.clear(nodes)
}

func (s *Strikes) clear(nodes []string) {
	for _, h := range s.gangs {
		h.nodes = slices.DeleteFunc(h.nodes, func(n string) bool { return slices.Contains(nodes, n) })
	}
}

// Review evaluates the evidence, and returns all suspects, sorted by node. A cluster's only node is never set aside,
// because nothing shows that gangs would succeed elsewhere.
func (s *Strikes) Review(now time.Time, clusterSize int) []Suspect {
	maps.DeleteFunc(s.gangs, func(_ gang.ID, h *history) bool { return now.Sub(h.lastFailure) >= StrikeWindow })
	maps.DeleteFunc(s.succeeded, func(_ Workload, at time.Time) bool { return now.Sub(at) >= StrikeWindow })
	for node, until := range s.setAsideUntil {
		if !now.Before(until) {
			s.clear([]string{node}) // the node returns without strikes
		}
	}
	s.suspects = s.tally()
	maps.DeleteFunc(s.setAsideUntil, func(node string, _ time.Time) bool {
		return !slices.ContainsFunc(s.suspects, func(o Suspect) bool { return o.Node == node && o.unrelated })
	})
	for i, o := range s.suspects {
		_, aside := s.setAsideUntil[o.Node]
		if !aside && o.unrelated && clusterSize > 1 {
			s.setAsideUntil[o.Node] = now.Add(SetAsidePeriod)
			aside = true
		}
		s.suspects[i].SetAside = aside
	}
	return s.suspects
}

// Suspects returns the result of the last Review.
func (s *Strikes) Suspects() []Suspect { return s.suspects }

func (s *Strikes) tally() (suspects []Suspect) {
	byNode := make(map[string]map[Workload]int)
	for _, h := range s.gangs {
		// A gang that has not succeeded elsewhere counts only if it failed repeatedly, and another gang of its
		// workload has succeeded.
		if _, works := s.succeeded[h.workload]; !h.recovered && !(works && h.failures > 1) {
			continue
		}
		for _, node := range h.nodes {
			if byNode[node] == nil {
				byNode[node] = make(map[Workload]int)
			}
			byNode[node][h.workload]++
		}
	}
	for _, node := range slices.Sorted(maps.Keys(byNode)) {
		o := Suspect{Node: node, Workloads: len(byNode[node])}
		tenants := make(map[string]bool)
		for w, gangs := range byNode[node] {
			o.Gangs += gangs
			tenants[w.Tenant] = true
		}
		o.unrelated = len(tenants) > 1 || o.Workloads > 1 && !s.multiTenant
		if o.Gangs >= minStrikes {
			suspects = append(suspects, o)
		}
	}
	return suspects
}

package warmpool

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang/gpumodel"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

const (
	// requestHalfLife is the half-life of a start's weight in a pool's recent demand.
	requestHalfLife = 10 * time.Minute
	// minWeight is the weight below which a pool no longer counts as recently requested.
	minWeight = 0.1
	// MaxRequests limits the pools whose recent demand is tracked.
	MaxRequests = 512
)

// Nodes describes where a pool's last gang could run.
type Nodes struct {
	// Within names node sets, including the set of nodes that have the model's weights.
	Within    []string `json:"within,omitempty"`
	GPU       string   `json:"gpu,omitempty"`
	MemoryMiB int      `json:"memory_mib,omitempty"`
}

// Has reports whether a node qualifies. No node is in a set that has been deleted.
func (s *Nodes) Has(c *cluster.Cluster, n *cluster.Node) bool {
	return (s.GPU == "" || gpumodel.Matches(s.GPU, n.Model)) && n.MemoryMiB >= s.MemoryMiB &&
		!slices.ContainsFunc(s.Within, func(name string) bool { return !c.InSubset(name, n) })
}

// Request is the recent demand for a pool.
type Request struct {
	Pool cluster.Pool `json:"pool"`
	// Started is the decayed number of members that started, as of At.
	Started float64   `json:"started,omitempty"`
	At      time.Time `json:"at"`
	// Queued is the number of members that are pending.
	Queued int   `json:"queued,omitempty"`
	Nodes  Nodes `json:"nodes,omitzero"`
}

func (r *Request) started(now time.Time) float64 {
	return r.Started * math.Exp2(-max(0, now.Sub(r.At).Seconds())/requestHalfLife.Seconds())
}

func (r *Request) demand(now time.Time) float64 { return r.started(now) + float64(r.Queued) }

// Requests tracks which pools were requested recently, and how much. Its zero value is empty.
type Requests struct {
	byPool map[cluster.Pool]*Request
}

// Demand counts a pool's recently started and pending members.
func (rs *Requests) Demand(pool cluster.Pool, now time.Time) float64 {
	if r := rs.byPool[pool]; r != nil {
		return r.demand(now)
	}
	return 0
}

// Add counts started and pending members. A full table ignores new pools until Expire frees entries.
func (rs *Requests) Add(pool cluster.Pool, nodes Nodes, started, queued int, now time.Time) {
	r := rs.byPool[pool]
	if r == nil {
		if len(rs.byPool) >= MaxRequests {
			return
		}
		r = &Request{Pool: pool, Nodes: nodes}
		rs.put(r)
	}
	r.Started = r.started(now) + float64(started)
	r.At = now
	r.Queued += queued
	// A pending gang with more restrictions must not narrow the nodes, because it may stay pending for a long time.
	if started > 0 || len(nodes.Within) <= len(r.Nodes.Within) {
		r.Nodes = nodes
	}
}

func (rs *Requests) put(r *Request) {
	if rs.byPool == nil {
		rs.byPool = make(map[cluster.Pool]*Request)
	}
	rs.byPool[r.Pool] = r
}

// Expire resets the counts of pending members and drops the pools that are no longer requested. It halves a full
// table, so that new pools can enter.
func (rs *Requests) Expire(now time.Time) {
	for pool, r := range rs.byPool {
		r.Queued = 0
		if r.started(now) < minWeight {
			delete(rs.byPool, pool)
		}
	}
	if len(rs.byPool) >= MaxRequests {
		all := rs.All()
		slices.SortStableFunc(all, func(a, b Request) int { return cmp.Compare(a.demand(now), b.demand(now)) })
		for _, r := range all[:len(all)/2] {
			delete(rs.byPool, r.Pool)
		}
	}
}

// All copies the requests, ordered by pool.
func (rs *Requests) All() (out []Request) {
	for _, pool := range slices.SortedFunc(maps.Keys(rs.byPool), cluster.Pool.Compare) {
		out = append(out, *rs.byPool[pool])
	}
	return out
}

// Restore loads the result of All.
func (rs *Requests) Restore(all []Request) {
	for _, r := range all {
		rs.put(&r)
	}
}

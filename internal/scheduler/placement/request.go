package placement

import (
	"math"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// Request is what placement needs to know of a gang. Members that share a node count as one here.
type Request struct {
	Members   int
	PerNode   int
	Spare     int    // GPUs of the last node that the gang does not take
	GPU       string // empty for any one model
	MemoryMiB int
	Need      gang.Need // of each member, beside GPUs
	Require   int       // level within one domain of which all must lie; -1: the cluster
	Narrowest int       // the level at which the search begins
	Warm      string    // a model that all members must find in memory
	Parked    bool      // with Warm: members may also find it parked in host RAM
	Avoid     []string
	Within    cluster.Subsets // unlike Avoid, never relaxed
	// Home, unless empty, lists the sorted IDs of exactly the nodes that the gang must take.
	Home []string
	// Segment is a number of members that share a domain of the narrowest level;
	// 0 for none. noSpot keeps off nodes that may be taken away.
	Segment int
	NoSpot  bool
	// Missing is a level that is required and that the cluster no longer has.
	Missing string
}

// Result is where a gang could start now.
type Result struct {
	Members gang.Placement
	Size    Size
	GPU     string // model
	Warm    bool   // all members are
	End     int64  // when it should be over
}

// Timing tells how long a gang takes on a candidate placement.
type Timing struct {
	Now   time.Time
	Model string // whose weights it needs
	// Load is the startup time on cold GPUs. A checkpoint restore runs in parallel.
	Load, Restore time.Duration
	// Wake replaces Load on lanes that have the model parked.
	Wake time.Duration
	// Work is the remaining run time at the preferred size and speed 1.
	Work  time.Duration
	Speed map[string]float64 // by GPU model; 1 if absent
}

// Size is one that a gang can run at: what placement needs to know of it, and
// its run time, as a multiple of that at the preferred size.
type Size struct {
	Request
	Slower float64
}

// Lanes selects the lanes to which Warm restricts the request.
func (r *Request) Lanes() cluster.Lanes {
	return cluster.Lanes{Pool: cluster.Pool{Model: r.Warm, Width: r.PerNode}, OrParked: r.Parked}
}

// anywhere is the request without anything that is to be avoided.
func (r Request) anywhere() Request {
	r.Avoid = nil
	return r
}

// Grown is the request without the restrictions that a transfer of files lifts: its home, and the
// node sets that grow on demand.
func (r Request) Grown() Request {
	r.Home = nil
	r.Within = r.Within.Fixed()
	return r
}

// unrestricted is the request without its node sets and its home.
func (r Request) unrestricted() Request {
	r.Within = nil
	r.Home = nil
	return r
}

// Allows reports whether a node is in the request's node sets and its home. A size with another
// number of nodes than its home has no node.
func (r *Request) Allows(n *cluster.Node) bool {
	if len(r.Home) == 0 {
		return r.Within.Has(n)
	}
	_, listed := slices.BinarySearch(r.Home, n.ID)
	return listed && len(r.Home) == r.Members && r.Within.Has(n)
}

// Accepts reports whether the request may have members on a node, however many
// GPUs the view shows there.
func (r Request) Accepts(n *cluster.Node, v cluster.View) bool { return r.accepts(n, v) }

// accepts saves loops a copy of the request for each node.
func (r *Request) accepts(n *cluster.Node, v cluster.View) bool {
	return r.Allows(n) && n.Fits(v, r.Need) && (!r.NoSpot || !n.Spot) && !slices.Contains(r.Avoid, n.ID) && (r.Warm == "" || v != cluster.Free || n.HasFreeLane(r.Lanes()))
}

// Startup is the time from a start to the first step.
func (t Timing) Startup(warm bool) time.Duration {
	if warm {
		return t.Restore
	}
	return max(t.Load, t.Restore)
}

// StartupOn is the longest time from a start to the first step on the lanes that a request allows.
func (t Timing) StartupOn(r *Request) time.Duration {
	if r.Parked {
		return max(t.Wake, t.Restore)
	}
	return t.Startup(r.Warm != "")
}

// RunTime is the run time at a size on a GPU model, excluding startup.
func (t Timing) RunTime(z Size, gpu string) time.Duration {
	return time.Duration(math.Ceil(float64(t.Work) * z.Slower / gang.GPUSpeed(t.Speed, gpu)))
}

// warmModel is the model if a warm start saves time, and otherwise empty.
func (t Timing) warmModel() string {
	if t.Load > 0 {
		return t.Model
	}
	return ""
}

// GPUs is the number that the gang takes, and Footprint the number that must be free for it to start.
func (r *Request) GPUs() int      { return r.Footprint() - r.Spare }
func (r *Request) Footprint() int { return r.Members * r.PerNode }

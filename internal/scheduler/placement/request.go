package placement

import (
	"math"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/gpumodel"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// Request holds a gang's placement requirements. Members that share a node count as one member here.
type Request struct {
	Members   int
	PerNode   int
	Spare     int    // the GPUs of the last node that the gang leaves unused
	GPU       string // the GPU model; empty allows any model, but the same for all members
	MemoryMiB int
	Need      gang.Need // the CPU and memory of each member
	Require   int       // all members must be in one domain of this level; -1 is the cluster
	Narrowest int       // the narrowest topology level to try; the search widens from there
	Warm      string    // a model that all members must find in memory
	Parked    bool      // with Warm: members may also find it parked in host RAM
	Avoid     []string
	Within    cluster.Subsets // the node sets that every node must be in; unlike Avoid, never relaxed
	// Home, unless empty, lists the sorted IDs of exactly the nodes that the gang must take.
	Home []string
	// Segment is the number of members that must share a leaf, or 0. NoSpot excludes spot nodes.
	Segment int
	NoSpot  bool
	// Missing names a required level that the cluster no longer has.
	Missing string
}

// Result is a placement on which a gang could start now.
type Result struct {
	Members gang.Placement
	Size    Size
	GPU     string // the GPU model
	Warm    bool   // all members are on warm lanes
	End     int64  // the expected end, in Unix nanoseconds
}

// Timing holds the inputs for computing how long a gang takes on a candidate placement.
type Timing struct {
	Now   time.Time
	Model string // the lane key of the gang's weights
	// Load is the startup time on cold GPUs. A checkpoint restore runs in parallel.
	Load, Restore time.Duration
	// Wake replaces Load on lanes that have the model parked.
	Wake time.Duration
	// Work is the remaining run time at the preferred size and speed 1.
	Work time.Duration
	// Assumed is the run time that reservations must allow for if that is longer than Work, or 0.
	Assumed time.Duration
	Speed   map[string]float64 // relative speed, keyed by GPU model; 1 if absent
}

// AssumedEnd returns the time, in Unix nanoseconds, before which a gang with the expected end would be in the way of
// a reservation.
func (t Timing) AssumedEnd(end int64) int64 {
	if t.Assumed == 0 {
		return end
	}
	return max(end, t.Now.Add(t.Startup(false)+t.Assumed).UnixNano())
}

// Size is one of the sizes at which a gang can run. Slower is its run time as a multiple of the run time at
// the preferred size.
type Size struct {
	Request
	Slower float64
}

// Lanes selects the lanes to which Warm restricts the request.
func (r *Request) Lanes() cluster.Lanes {
	return cluster.Lanes{Pool: cluster.Pool{Model: r.Warm, Width: r.PerNode}, OrParked: r.Parked}
}

// withoutAvoid returns the request with an empty Avoid list.
func (r Request) withoutAvoid() Request {
	r.Avoid = nil
	return r
}

// AfterTransfers returns the request without the restrictions that a file transfer would lift. Those are the nodes
// that have its checkpoint (Home), and the node sets that grow on demand.
func (r Request) AfterTransfers() Request {
	r.Home = nil
	r.Within = r.Within.Fixed()
	return r
}

// unrestricted returns the request without its node sets and its home.
func (r Request) unrestricted() Request {
	r.Within = nil
	r.Home = nil
	return r
}

// Allows reports whether a node is in the request's node sets and its home. No node is allowed if the home has a
// different number of nodes than the request.
func (r *Request) Allows(n *cluster.Node) bool {
	if len(r.Home) == 0 {
		return r.Within.Has(n)
	}
	_, listed := slices.BinarySearch(r.Home, n.ID)
	return listed && len(r.Home) == r.Members && r.Within.Has(n)
}

// Accepts reports whether a node meets the request's constraints in a view, regardless of its number of GPUs.
func (r Request) Accepts(n *cluster.Node, v cluster.View) bool { return r.accepts(n, v) }

// accepts is Accepts with a pointer receiver, so that loops do not copy the request for each node.
func (r *Request) accepts(n *cluster.Node, v cluster.View) bool {
	return r.Allows(n) && n.Fits(v, r.Need) && (!r.NoSpot || !n.Spot) && !slices.Contains(r.Avoid, n.ID) && (r.Warm == "" || v != cluster.Free || n.HasFreeLane(r.Lanes()))
}

// Startup returns the time from a start to the first step.
func (t Timing) Startup(warm bool) time.Duration {
	if warm {
		return t.Restore
	}
	return max(t.Load, t.Restore)
}

// StartupOn returns the longest time from a start to the first step on the lanes that a request allows.
func (t Timing) StartupOn(r *Request) time.Duration {
	if r.Parked {
		return max(t.Wake, t.Restore)
	}
	return t.Startup(r.Warm != "")
}

// RunTime returns the run time at a size on a GPU model, excluding startup.
func (t Timing) RunTime(size Size, gpu string) time.Duration {
	return time.Duration(math.Ceil(float64(t.Work) * size.Slower / gpumodel.Speed(t.Speed, gpu)))
}

// warmModel returns the model if a warm start saves time, and otherwise "".
func (t Timing) warmModel() string {
	if t.Load > 0 {
		return t.Model
	}
	return ""
}

// GPUs returns the number of GPUs that the gang takes.
func (r *Request) GPUs() int { return r.Footprint() - r.Spare }

// Footprint returns the number of GPUs that must be free for the gang to start, including Spare.
func (r *Request) Footprint() int { return r.Members * r.PerNode }

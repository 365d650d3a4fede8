package scheduler

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/preload"
	"github.com/gangd/gangd/internal/scheduler/reservation"
	"github.com/gangd/gangd/internal/scheduler/shape"
	"github.com/gangd/gangd/internal/scheduler/state"
	"github.com/gangd/gangd/internal/scheduler/warmpool"
)

// Snapshot holds all of the state between two events that an engine's later decisions depend on. It omits caches and
// derived state. An engine restored from a snapshot makes the same decisions as the original, and engines that
// received the same events have equal snapshots.
//
// Runs, plans and shapes are referred to by their indexes in the lists. Users' runner parameters are omitted.
// Recordings store snapshots, so some fields have different names from the state that they copy.
type Snapshot struct {
	Now       time.Time        `json:"now"`
	Accounted time.Time        `json:"accounted"`
	Cluster   cluster.Snapshot `json:"cluster"`
	Tiers     []TierState      `json:"tiers,omitempty"`   // sorted by priority, highest first
	Tenants   []TenantState    `json:"tenants,omitempty"` // sorted by name
	Shapes    []ShapeState     `json:"shapes,omitempty"`
	Waiting   []WaiterState    `json:"waiting,omitempty"` // sorted by arrival
	Runs      []RunState       `json:"runs,omitempty"`    // in the order of the heap of expected ends
	Seats     []SeatState      `json:"seats,omitempty"`
	Plans     []PlanState      `json:"plans,omitempty"`
	Claims    []ClaimState     `json:"claims,omitempty"` // the reservations of the last decision
	PlansAt   []time.Time      `json:"plans_at,omitempty"`
	Windows   []Window         `json:"windows,omitempty"` // sorted by start time
	// Shut holds the observed state of the nodes that are in a maintenance window, sorted by ID.
	Shut   []cluster.Spec `json:"shut,omitempty"`
	Counts Counts         `json:"counts"`
	// Demand is the state of the warm pool planner. Loads holds the measured load times, by model.
	Demand warmpool.State           `json:"demand,omitzero"`
	Loads  map[string]time.Duration `json:"loads_ns,omitempty"`
	// Wakes holds the measured wake times, by model. Requests is the recent demand that decides which models stay in host RAM.
	Wakes    map[string]time.Duration `json:"wakes_ns,omitempty"`
	Requests []warmpool.Request       `json:"requests,omitempty"`
	Sweep    preload.SweepState       `json:"sweep,omitzero"`
}

// TierState is the snapshot of a state.Tier. Credit is in GPU-seconds. First is the ID of Tier.Head, and Kept is the
// ID of Tier.StickyHead.
type TierState struct {
	Name       string       `json:"name"`
	Credit     float64      `json:"credit,omitempty"`
	BlockedFor int64        `json:"blocked_for_ns,omitempty"` // state.Tier.BlockedFor, which may be negative
	First      gang.ID      `json:"first,omitempty"`
	Kept       gang.ID      `json:"kept,omitempty"`
	Peaks      []state.Peak `json:"peaks,omitempty"`
}

// TenantState is the snapshot of a tenant's account. Past is its decayed past usage, in GPUs.
type TenantState struct {
	Name string         `json:"name"`
	Past float64        `json:"past,omitempty"`
	Debt fairshare.Debt `json:"debt,omitzero"`
}

// ShapeState is the snapshot of a shape.Shape, which determines where a gang may run.
type ShapeState struct {
	Key         string      `json:"key"`
	Model       string      `json:"model,omitempty"`
	Sizes       []SizeState `json:"sizes"`
	LoadMatters bool        `json:"pooled,omitempty"`
	Warmup      bool        `json:"warmup,omitempty"`
}

// SizeState is the snapshot of a placement.Size. Topology levels are numbered from the widest, which is 0. Level -1
// is the whole cluster.
type SizeState struct {
	Members   int       `json:"members"`
	PerNode   int       `json:"per_node"`
	Spare     int       `json:"spare,omitempty"`
	Model     string    `json:"model,omitempty"`
	MemoryMiB int       `json:"memory_mib,omitempty"`
	Need      gang.Need `json:"need,omitzero"`
	Require   int       `json:"require"`
	Narrowest int       `json:"narrowest"`
	Warm      string    `json:"warm,omitempty"`
	Parked    bool      `json:"parked,omitempty"`
	Avoid     []string  `json:"avoid,omitempty"`
	Within    []string  `json:"within,omitempty"`
	Home      []string  `json:"home,omitempty"`
	Segment   int       `json:"segment,omitempty"`
	NoSpot    bool      `json:"no_spot,omitempty"`
	Missing   string    `json:"missing,omitempty"`
	Slower    float64   `json:"slower"`
}

// WaiterState is the snapshot of a pending gang. state.Pending documents the fields. Passed is its OvertakenByGPUs,
// and Leading is its TimeAsHead.
type WaiterState struct {
	Gang     Gang          `json:"gang"`
	Estimate time.Duration `json:"estimate_ns"`
	Shape    int           `json:"shape"`
	// Code is the gang's wait code. For is the gang that blocks it, if the code refers to one.
	Code client.WaitCode `json:"code,omitempty"`
	For  gang.ID         `json:"for,omitempty"`
	// Start, Since and Due describe the gang's last reservation (state.Promise).
	Start         time.Time          `json:"start,omitzero"`
	Since         time.Time          `json:"since,omitzero"`
	Due           time.Time          `json:"due,omitzero"`
	PricedAt      time.Time          `json:"priced_at,omitzero"`
	SkippedLoadAt time.Time          `json:"skipped_load_at,omitzero"`
	Passed        int                `json:"passed,omitempty"`
	Leading       time.Duration      `json:"leading_ns,omitempty"`
	ReviewedAt    time.Time          `json:"reviewed_at,omitzero"`
	Draining      bool               `json:"draining,omitempty"`
	Displaced     state.Displacement `json:"displaced,omitzero"`
	ExpectedStart time.Time          `json:"expected_start,omitzero"`
	Arrived       time.Time          `json:"arrived,omitzero"`
	// LeadsOrganization is when the gang became its organization's first blocked gang within a guarantee, or zero.
	LeadsOrganization time.Time `json:"leads_organization,omitzero"`
}

// RunState is the snapshot of an attempt that holds GPUs (state.Run). TellsSaves is Run.ReportsSaves, Behind lists
// the gangs in Run.Overtook, and Newest is set if this is the gang's latest attempt.
type RunState struct {
	ID           gang.ID            `json:"id"`
	Seq          uint64             `json:"seq"`
	Attempt      int                `json:"attempt"`
	Newest       bool               `json:"newest"`
	Spec         *gang.Spec         `json:"spec"`
	Shape        int                `json:"shape"`
	Place        gang.Placement     `json:"place"`
	Size         SizeState          `json:"size"`
	GPU          string             `json:"gpu,omitempty"`
	Began        time.Time          `json:"began"`
	Ready        time.Time          `json:"ready"`
	Done         time.Duration      `json:"done_ns,omitempty"`
	Rate         float64            `json:"rate"`
	Saved        time.Duration      `json:"saved_ns,omitempty"`
	TellsSaves   bool               `json:"tells_saves,omitempty"`
	Estimate     time.Duration      `json:"estimate_ns"`
	End          time.Time          `json:"end"`
	Cold         bool               `json:"cold,omitempty"`
	Unconfirmed  bool               `json:"unconfirmed,omitempty"`
	Slice        time.Duration      `json:"slice_ns,omitempty"`
	Lost         time.Duration      `json:"lost_ns,omitempty"`
	SaveCost     time.Duration      `json:"save_cost_ns,omitempty"`
	UploadTime   time.Duration      `json:"upload_ns,omitempty"`
	Download     time.Duration      `json:"download_ns,omitempty"`
	Loan         state.Loan         `json:"loan,omitzero"`
	Displaced    state.Displacement `json:"displaced,omitzero"`
	Handover     time.Duration      `json:"handover_ns,omitempty"`
	Disfavor     []string           `json:"disfavor,omitempty"`
	UnsavedAfter time.Duration      `json:"unsaved_after_ns,omitempty"`
	Paced        bool               `json:"paced,omitempty"`
	Passing      bool               `json:"passing,omitempty"` // Run.Backfilled: it started ahead of a reservation
	Behind       []gang.ID          `json:"behind,omitempty"`
	Stop         *Stop              `json:"stop,omitempty"`
	Plan         *int               `json:"plan,omitempty"`
}

// SeatState is the snapshot of one member's GPUs. Run is nil if the member's gang is unknown. Until is then the time
// at which the GPUs are assumed to become free.
type SeatState struct {
	Seat      Seat         `json:"seat"`
	Run       *int         `json:"run,omitempty"`
	Node      string       `json:"node"`
	GPUs      cluster.Mask `json:"gpus"`
	Need      gang.Need    `json:"need,omitzero"`
	Until     int64        `json:"until_unix_ns,omitempty"`
	Surcharge int          `json:"surcharge,omitempty"`
}

// PlanState is the snapshot of a state.Plan, which holds GPUs for a gang until all of them are free. Made, By and
// More are the plan's CreatedAt, GraceEnd and AddedGPUs.
type PlanState struct {
	Owner   gang.ID        `json:"owner"`
	Resizes bool           `json:"resizes,omitempty"`
	Phase   int            `json:"phase,omitempty"`
	Loan    state.Loan     `json:"loan,omitzero"`
	Begun   bool           `json:"begun,omitempty"` // set if the owner is pending and waits for this plan
	Place   gang.Placement `json:"place"`
	Size    SizeState      `json:"size"`
	GPU     string         `json:"gpu,omitempty"`
	Warm    bool           `json:"warm,omitempty"`
	End     int64          `json:"end_unix_ns"`
	Victims []int          `json:"victims,omitempty"` // indexes in Runs of the victims that still hold GPUs
	Made    time.Time      `json:"made,omitzero"`
	By      time.Time      `json:"by,omitzero"`
	Tenant  string         `json:"tenant"`
	More    int            `json:"more,omitempty"`
}

// ClaimState is the snapshot of a reservation. Its owner is a pending gang or, if Run is set, a run that will be resized.
type ClaimState struct {
	Owner gang.ID     `json:"owner"`
	Run   bool        `json:"run,omitempty"`
	From  int64       `json:"from_unix_ns"`
	Until int64       `json:"until_unix_ns"`
	Start int64       `json:"start_unix_ns"`
	At    []HoldState `json:"at"`
}

// HoldState is the part of a reservation on one node.
type HoldState struct {
	Node string       `json:"node"`
	GPUs cluster.Mask `json:"gpus"`
}

// Snapshot returns a copy of the engine's state. Any memory that the copy shares with the engine is immutable. It
// must not be called while an event is being applied.
func (e *Engine) Snapshot() Snapshot {
	s := copyState(e, slices.Values(slices.SortedFunc(maps.Values(e.state.Queue.ByID), state.BySeq)))
	s.normalize()
	return s
}

// Capture is an unfinished snapshot. It lets the caller move the sorting off the goroutine that owns the engine.
type Capture struct{ state Snapshot }

// Capture copies the state without sorting it.
func (e *Engine) Capture() Capture { return Capture{copyState(e, maps.Values(e.state.Queue.ByID))} }

// Snapshot completes the capture, on any goroutine. Only the numbering of its shapes can
// differ from Engine.Snapshot.
func (c Capture) Snapshot() Snapshot {
	slices.SortFunc(c.state.Waiting, func(a, b WaiterState) int {
		return cmp.Or(cmp.Compare(a.Gang.Seq, b.Gang.Seq), cmp.Compare(a.Gang.ID, b.Gang.ID))
	})
	c.state.normalize()
	return c.state
}

// normalize sorts the seats and drops users' runner parameters.
func (s *Snapshot) normalize() {
	slices.SortFunc(s.Seats, func(a, b SeatState) int { return a.Seat.Compare(b.Seat) })
	for i := range s.Waiting {
		s.Waiting[i].Gang.Spec = s.Waiting[i].Gang.Spec.WithoutParams()
	}
	for i := range s.Runs {
		s.Runs[i].Spec = s.Runs[i].Spec.WithoutParams()
	}
}

// copyState returns a snapshot that is not yet normalized, with the pending gangs in the given order.
func copyState(e *Engine, waiting iter.Seq[*state.Pending]) Snapshot {
	b := &snapshotBuilder{e: e, shapes: make(map[*shape.Shape]int), runs: make(map[*state.Run]int, len(e.state.Runs.ByEnd))}
	s := Snapshot{
		Now: e.state.Now, Accounted: e.state.Ledger.AsOf(), Cluster: e.state.Cluster.Snapshot(), PlansAt: slices.Clone(e.state.Plans.Preemptions),
		Windows: slices.Clone(e.state.Windows.Planned), Counts: e.state.Counts, Demand: e.state.Pools.Snapshot(), Requests: e.preloader.Requests.All(), Sweep: e.preloader.Sweep,
	}
	if len(e.state.Models.Learned) > 0 {
		s.Loads = maps.Clone(e.state.Models.Learned)
	}
	if len(e.state.Models.LearnedWakes) > 0 {
		s.Wakes = maps.Clone(e.state.Models.LearnedWakes)
	}
	s.Waiting = slices.Grow(s.Waiting, len(e.state.Queue.ByID))
	s.Runs = slices.Grow(s.Runs, len(e.state.Runs.ByEnd))
	s.Seats = slices.Grow(s.Seats, len(e.state.Runs.Seats))
	for pending := range waiting {
		s.Waiting = append(s.Waiting, b.pendingGang(pending))
	}
	for i, r := range e.state.Runs.ByEnd {
		b.runs[r] = i
		s.Runs = append(s.Runs, b.run(r))
	}
	for _, t := range e.state.Tiers {
		s.Tiers = append(s.Tiers, TierState{Name: t.Name, Credit: t.Credit, BlockedFor: int64(t.BlockedFor), First: queuedID(t.Head), Kept: queuedID(t.StickyHead), Peaks: slices.Clone(t.Peaks)})
	}
	for _, name := range slices.Sorted(maps.Keys(e.state.Ledger.Accounts())) {
		s.Tenants = append(s.Tenants, TenantState{name, e.state.Ledger.Accounts()[name].Past, e.state.Ledger.Accounts()[name].Debt()})
	}
	for at, held := range e.state.Runs.Seats {
		s.Seats = append(s.Seats, b.seat(at, held))
	}
	for _, id := range slices.Sorted(maps.Keys(e.state.Windows.Closed)) {
		s.Shut = append(s.Shut, *e.state.Windows.Closed[id])
	}
	for _, p := range e.state.Plans.All {
		s.Plans = append(s.Plans, b.plan(p))
	}
	for _, r := range e.state.Calendar.All() {
		s.Claims = append(s.Claims, b.reservation(r))
	}
	s.Shapes = b.shapeList
	return s
}

func queuedID(pending *state.Pending) gang.ID {
	if pending.Queued() {
		return pending.ID
	}
	return ""
}

// snapshotBuilder converts an engine's state to a snapshot, replacing pointers with list indexes.
type snapshotBuilder struct {
	e         *Engine
	shapes    map[*shape.Shape]int
	shapeList []ShapeState
	runs      map[*state.Run]int
}

// shape returns the index of a shape, and adds the shape to the list on first use.
func (b *snapshotBuilder) shape(s *shape.Shape) int {
	at, known := b.shapes[s]
	if known {
		return at
	}
	out := ShapeState{Key: s.Key, LoadMatters: s.LoadMatters, Warmup: s.Warmup, Model: s.Lane}
	for _, size := range s.Sizes {
		out.Sizes = append(out.Sizes, sizeState(size))
	}
	b.shapes[s] = len(b.shapeList)
	b.shapeList = append(b.shapeList, out)
	return b.shapes[s]
}

func (b *snapshotBuilder) pendingGang(pending *state.Pending) WaiterState {
	return WaiterState{
		Gang: pending.Gang, Estimate: pending.Estimate, Shape: b.shape(pending.Shape), Code: pending.Wait.Code, For: pending.Wait.By,
		ReviewedAt: pending.ReviewedAt, Draining: pending.Draining, Displaced: pending.Displaced, ExpectedStart: pending.ExpectedStart, Arrived: pending.Arrived,
		Start: pending.Promise.Start, Since: pending.Promise.Since, Due: pending.Promise.Due, PricedAt: pending.PricedAt, Passed: pending.OvertakenByGPUs, Leading: pending.TimeAsHead, LeadsOrganization: pending.OrgHeadSince,
		SkippedLoadAt: pending.SkippedLoadAt,
	}
}

func (b *snapshotBuilder) run(r *state.Run) RunState {
	out := RunState{
		ID: r.ID, Seq: r.Seq, Attempt: r.Attempt, Newest: b.e.state.Runs.ByID[r.ID] == r, Spec: r.Spec, Shape: b.shape(r.Shape), Place: r.Place, Size: sizeState(r.Size),
		GPU: r.GPU, Began: r.Began, Ready: r.Ready, Done: r.Done, Rate: r.Rate, Saved: r.Saved, TellsSaves: r.ReportsSaves,
		Estimate: r.Estimate, End: r.End, Cold: r.Cold, Passing: r.Backfilled,
		Unconfirmed: r.Unconfirmed, Slice: r.Slice, Lost: r.Lost, SaveCost: r.SaveCost, Paced: r.EstimateFromProgress,
		UnsavedAfter: r.UnsavedAfter, Handover: r.Handover, Loan: r.Loan, Displaced: r.Displaced, Disfavor: r.Disfavor,
		UploadTime: r.UploadTime, Download: r.Download,
	}
	for _, pending := range r.Overtook {
		if pending.Queued() {
			out.Behind = append(out.Behind, pending.ID)
		}
	}
	if r.Stop != nil {
		stop := *r.Stop
		out.Stop = &stop
	}
	if at := slices.Index(b.e.state.Plans.All, r.Plan); at >= 0 {
		out.Plan = &at
	}
	return out
}

func (b *snapshotBuilder) seat(at Seat, s *state.Seat) SeatState {
	out := SeatState{Seat: at, Node: s.Node.ID, GPUs: s.GPUs, Need: s.Need, Surcharge: s.Surcharge}
	if run, has := b.runs[s.Run]; has {
		out.Run = &run
	} else if s.GPUs != 0 {
		out.Until = b.e.state.Calendar.Timeline(s.Node).BusyUntil(s.GPUs.First())
	}
	return out
}

func (b *snapshotBuilder) plan(p *state.Plan) PlanState {
	out := PlanState{
		Owner: p.Owner, Resizes: p.Resizes, Place: p.Target.Members, Size: sizeState(p.Target.Size), GPU: p.Target.GPU, Warm: p.Target.Warm, End: p.Target.End,
		Phase: int(p.Phase), Loan: p.Loan, Made: p.CreatedAt, By: p.GraceEnd, Tenant: p.Tenant.Name, More: p.AddedGPUs,
	}
	if pending := b.e.state.Queue.ByID[p.Owner]; pending != nil {
		out.Begun = pending.Plan == p
	}
	for _, v := range p.Victims {
		if at, left := b.runs[v]; left {
			out.Victims = append(out.Victims, at)
		}
	}
	return out
}

func (b *snapshotBuilder) reservation(c *reservation.Reservation) ClaimState {
	out := ClaimState{Owner: c.Owner, Run: c.Resizing, From: c.From, Until: c.Until, Start: c.Start}
	for _, h := range c.Holds {
		out.At = append(out.At, HoldState{h.Timeline.Node.ID, h.GPUs})
	}
	return out
}

func sizeState(size placement.Size) SizeState {
	return SizeState{
		Members: size.Members, PerNode: size.PerNode, Spare: size.Spare, Model: size.GPU, MemoryMiB: size.MemoryMiB, Need: size.Need, Require: size.Require, Narrowest: size.Narrowest,
		Warm: size.Warm, Parked: size.Parked, Avoid: size.Avoid, Within: size.Within.Names(), Home: size.Home,
		Segment: size.Segment, NoSpot: size.NoSpot, Missing: size.Missing, Slower: size.Slower,
	}
}

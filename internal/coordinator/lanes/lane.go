package lanes

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// Lane holds a lane's stored record, and the state that this leader has observed in Nomad and from the keeper. Only a
// Pool changes it.
type Lane struct {
	rec       gang.Lane
	stage     Stage
	health    laneHealth
	holdings  holdings
	inherited bool      // the lane was opened in an earlier term
	reused    bool      // a gang got the lane while it was idle, in this term
	idleUntil time.Time // when the lane closes unless a gang reuses it
	closeBy   time.Time // the deadline of an order to close or yield

	// State while the lane waits to be opened.
	waiters      []*Lane // the new lanes that wait for this lane to leave Nomad
	blockerCount int     // the number of lanes that this lane waits for
	queued       bool    // the lane is in Pool.queue

	// State of the lane's jobs in Nomad.
	openedAt         time.Time // when the jobs were registered; an older job list may lack them
	startedAt        time.Time // when the node began to start the lane; zero until then
	placedAllocation string    // the allocation that Nomad has reported
	terminal         bool      // Nomad reports that allocation as terminal
	preempted        bool      // Nomad has preempted the lane
	unlisted         bool      // Nomad has not listed the lane's job in this term
	blockedSince     time.Time // when Nomad first failed to place the lane
	blockedWhy       string
	batchQueue       batchQueue
	mismatch         bool   // the cause is specific to the template, as in msg.LaneBlocked
	missingVariable  string // the path of a Nomad variable that a template block waits for
	variableDeadline time.Time
	purge            PurgeState
	purgeAt          time.Time // when to retry a failed purge
	closedAt         time.Time // zero if the lane closed under another leader

	// State of the lane's keeper and GPUs.
	conn            keeperConn
	address         string
	protocol        int               // 0 until the keeper has connected in this term
	canReset        bool              // the keeper's msg.KeeperAdmit.CanReset
	ports           map[string]uint32 // the gang's ports, keyed by label
	leaseEnd        time.Time         // when the keeper will have stopped the run by itself; zero if it has no lease
	lastRun         msg.Run           // the keeper's last run, if it was idle when it connected
	refusedRun      msg.Run           // the last run that the runner refused; see TrackRefusal
	load            loadTimer
	parking         laneParking
	together        togetherState
	unresponsive    UnresponsiveGPU     // zero while NVML responds for all of the lane's GPUs
	throttleReasons map[string][]string // throttle reasons, keyed by GPU UUID

	// State of the lane's current run.
	assignedAt    time.Time // the monotonic time at which the lane got its gang; zero if that was in an earlier term
	unsavedMillis int64     // GPU time measured since AddUtilization last caused a write
	order         Order
	port          int
	rshTicket     string // comes from member 0's KeeperAccepted, as port does; never stored
	prefetch      PrefetchState
	storeWait     StoreWait
	yieldReason   string        // the reason for OrderYield
	ignoredStop   bool          // the ranks ignored an order to yield
	cleared       bool          // the keeper has reported the end of the run, and has removed its files
	stopTimeout   time.Duration // the template's limit for a yield, or 0
	killGrace     time.Duration // the time between SIGTERM and SIGKILL

	deferredExit deferredExit
	// postponedEnd is nil unless the allocation has ended, and its recorded exit has yet to be applied.
	postponedEnd *msg.LaneJob
}

// Stage is how far a lane has come in running its member. It only advances, except in a model switch or a reset.
type Stage int

const (
	Dispatched  Stage = iota + 1 // Nomad has the lane's jobs
	Allocated                    // Nomad has placed the lane's allocation
	Admitted                     // the keeper was admitted
	Ready                        // the ranks are ready to run
	RunAccepted                  // the keeper has accepted the order to run
	Done                         // the run succeeded
)

// PurgeState is the progress of the purge of a lane's jobs.
type PurgeState int

const (
	PurgeNone PurgeState = iota
	PurgeInFlight
	PurgeDone
)

// holdings describes which resources a lane still holds. It only advances.
type holdings int

const (
	holdsGPUs     holdings = iota // the lane holds its GPUs
	gpusFreed                     // the engine has the GPUs back
	recordDeleted                 // the lane's jobs and record are gone too
)

// Order is the last order that a lane was given for its member.
type Order int

const (
	OrderNone  Order = iota
	OrderRun         // start the run
	OrderYield       // end the run and stay open
)

// laneHealth describes whether a lane can still be used. It never improves.
type laneHealth int

const (
	laneHealthy   laneHealth = iota
	laneRetired              // the lane will close, so no other gang may get it
	laneAbandoned            // the lane's processes outlived the close deadline
)

func (l *Lane) Freed() bool     { return l.holdings != holdsGPUs }
func (l *Lane) Yielding() bool  { return l.order == OrderYield }
func (l *Lane) retired() bool   { return l.health >= laneRetired }
func (l *Lane) Abandoned() bool { return l.health == laneAbandoned }

// Run identifies the attempt that the lane is assigned to. It is zero for an idle lane.
func (l *Lane) Run() msg.Run { return msg.Run{Gang: l.rec.Gang, Attempt: l.rec.Attempt} }

// Keeper identifies the admitted keeper.
func (l *Lane) Keeper() msg.Keeper { return msg.Keeper{Lane: l.rec.ID, Allocation: l.rec.Allocation} }

func (l *Lane) seat() scheduler.Seat {
	return scheduler.Seat{ID: l.rec.Gang, Attempt: l.rec.Attempt, Member: l.rec.Member}
}

func (l *Lane) placement() gang.Member { return gang.Member{Node: l.rec.Node, GPUs: l.rec.GPUs} }

// WasAdmitted reports whether a keeper is known to have connected, in any term.
func (l *Lane) WasAdmitted() bool { return l.rec.Admitted }

// AnyAllocation returns the admitted allocation or, before admission, the one that Nomad placed.
func (l *Lane) AnyAllocation() string { return cmp.Or(l.rec.Allocation, l.placedAllocation) }

// GPUIndexes converts UUIDs of the lane's GPUs to their indexes on the node.
func (l *Lane) GPUIndexes(uuids []string) []int {
	var out []int
	for i, u := range l.rec.UUIDs {
		if slices.Contains(uuids, u) {
			out = append(out, l.rec.GPUs[i])
		}
	}
	return out
}

// Loaded reports whether the lane has its model on its GPUs.
func (l *Lane) Loaded() bool {
	return l.rec.State == gang.LaneBusy || l.rec.State == gang.LaneIdle && l.stage >= Ready && !l.SwitchingModel()
}

// Settled reports whether the lane needs no check on every tick. A lane that is queued to open is settled. So is a
// running or vacant lane whose keeper is connected and has nothing pending.
func (l *Lane) Settled(now time.Time) bool {
	if l.rec.State == gang.LaneOpening {
		return l.queued && l.stage < Dispatched
	}
	return (l.rec.State == gang.LaneBusy || l.rec.State == gang.LaneIdle && l.rec.Gang == "") && l.Connected() && !l.Replaying(now) &&
		!l.Yielding() && !l.SwitchingModel() && !l.WaitsForStore() && l.purgeAt.IsZero() && l.unresponsive.Since.IsZero()
}

// NextDeadline returns the first deadline of a settled lane, or limit if that is earlier.
func (l *Lane) NextDeadline(limit time.Time) time.Time {
	if l.rec.State == gang.LaneIdle {
		limit = step.Earliest(limit, l.idleUntil)
	}
	return step.Earliest(limit, cmp.Or(l.parking.hold.until, limit))
}

// Addresses returns HOST:PORT for each port that a running gang has declared, by label.
func (l *Lane) Addresses(o *gang.Overrides) map[string]string {
	if o == nil || len(l.ports) == 0 || l.rec.State != gang.LaneBusy {
		return nil
	}
	host := l.address
	if strings.Contains(host, ":") {
		host = "[" + host + "]"
	}
	addresses := make(map[string]string)
	for label := range o.Ports {
		if port := l.ports[label]; port != 0 {
			addresses[label] = fmt.Sprintf("%s:%d", host, port)
		}
	}
	return addresses
}

// The accessors below return the field of the same name in Lane or gang.Lane, or call the record's
// method. Returned slices, maps and pointers are shared and must not be modified.

func (l *Lane) Address() string                  { return l.address }
func (l *Lane) Allocation() string               { return l.rec.Allocation }
func (l *Lane) Attempt() int                     { return l.rec.Attempt }
func (l *Lane) BlockedSince() time.Time          { return l.blockedSince }
func (l *Lane) BlockedWhy() string               { return l.blockedWhy }
func (l *Lane) Charged() bool                    { return l.rec.Charged }
func (l *Lane) Clocks() map[string][]string      { return l.throttleReasons }
func (l *Lane) GPUs() []int                      { return l.rec.GPUs }
func (l *Lane) Gang() gang.ID                    { return l.rec.Gang }
func (l *Lane) ID() gang.LaneID                  { return l.rec.ID }
func (l *Lane) IdleUntil() time.Time             { return l.idleUntil }
func (l *Lane) IgnoredStop() bool                { return l.ignoredStop }
func (l *Lane) Inherited() bool                  { return l.inherited }
func (l *Lane) Job() string                      { return l.rec.Job }
func (l *Lane) LaneKeyOf(model string) string    { return l.rec.LaneKeyOf(model) }
func (l *Lane) LastRun() msg.Run                 { return l.lastRun }
func (l *Lane) LeaseEnd() time.Time              { return l.leaseEnd }
func (l *Lane) Member() int                      { return l.rec.Member }
func (l *Lane) Mismatch() bool                   { return l.mismatch }
func (l *Lane) MissingVariable() string          { return l.missingVariable }
func (l *Lane) Model() string                    { return l.rec.Model }
func (l *Lane) Node() string                     { return l.rec.Node }
func (l *Lane) NodeName() string                 { return l.rec.NodeName }
func (l *Lane) OpenedAt() time.Time              { return l.openedAt }
func (l *Lane) Order() Order                     { return l.order }
func (l *Lane) Paced() bool                      { return l.queued }
func (l *Lane) ParkBytes() int64                 { return l.rec.ParkBytes }
func (l *Lane) Pins() string                     { return l.rec.Pins }
func (l *Lane) PlacedAllocation() string         { return l.placedAllocation }
func (l *Lane) PrefetchState() PrefetchState     { return l.prefetch }
func (l *Lane) PurgeState() PurgeState           { return l.purge }
func (l *Lane) Record() gang.Lane                { return l.rec }
func (l *Lane) Need() gang.Need                  { return l.rec.Need }
func (l *Lane) Reuse() gang.Reuse                { return l.rec.Reuse }
func (l *Lane) Stage() Stage                     { return l.stage }
func (l *Lane) StartedAt() time.Time             { return l.startedAt }
func (l *Lane) State() gang.LaneState            { return l.rec.State }
func (l *Lane) StoreWait() StoreWait             { return l.storeWait }
func (l *Lane) Switched() bool                   { return l.rec.Switched }
func (l *Lane) Template() string                 { return l.rec.Template }
func (l *Lane) TemplateVersion() uint64          { return l.rec.TemplateVersion }
func (l *Lane) Tenant() string                   { return l.rec.Tenant }
func (l *Lane) UUIDs() []string                  { return l.rec.UUIDs }
func (l *Lane) JobUnlisted() bool                { return l.unlisted }
func (l *Lane) UnresponsiveGPU() UnresponsiveGPU { return l.unresponsive }
func (l *Lane) Utilization() gang.Utilization    { return l.rec.Utilization }
func (l *Lane) Why() string                      { return l.rec.Why }
func (l *Lane) YieldReason() string              { return l.yieldReason }

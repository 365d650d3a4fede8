package scheduler

import "time"

// tuning holds the constants of the scheduling rules. docs/internals/scheduling.md quotes those
// that users need, so change it with them.
var tuning = struct {
	// reservations is the number of blocked gangs per tier that may reserve GPUs. Up to
	// extraReservations more may reserve the GPUs of their own tenant, so that a tenant with
	// short gangs can still gain its share (gainsNoShare).
	reservations, extraReservations int
	// keepPosition is how long a gang must lead its tier to keep that position.
	keepPosition time.Duration
	// urgentWithin is the slack below which a deadline or target_wait affects the order.
	urgentWithin time.Duration
	// An urgent gang passes gangs that have waited less than keepPosition, and less than
	// overtakenTargets times target_wait.
	overtakenTargets time.Duration
	// missedDeadline is the run time that a victim is taken to lose if it would miss its deadline.
	missedDeadline time.Duration
	// lastResort is the run time that a victim is taken to lose if others should go first.
	lastResort time.Duration
	// maxWait is the longest that a gang waits for a victim's protection and save together. A gang that would wait
	// longer is reviewed, and a run on loan may exceed its estimate by as much.
	maxWait time.Duration
	// Reviews recur every reviewPeriod, and end after maxReviews fruitless ones behind a tier's front.
	reviewPeriod time.Duration
	maxReviews   int
	// maxDrain is the longest that GPUs are collected for a review, or for a gang that passes higher tiers.
	maxDrain time.Duration
	// The minimum run is minRunRestarts restart costs, and at least maxWait.
	minRunRestarts time.Duration
	// turn is about how long wide gangs hold the cluster when they take turns.
	turn time.Duration
	// A victim waits for a preemptor that should end within briefRun, rather than preempting in its turn.
	briefRun time.Duration
	// maxPayback limits how long recent arrivals defer a restart or a growth.
	maxPayback time.Duration
	// muchFaster is the speedup that is worth a move, or a wait of one part in savedPerWait of the time saved.
	muchFaster   float64
	savedPerWait time.Duration
	// The default grace stretches if a hard stop would lose lossPerSave save times.
	lossPerSave time.Duration
	// floodShare is the share of the cluster up to which a tier may pass a flood above it.
	floodShare float64

	// A second of wasted GPU time is priced at wasteBase seconds of delay, plus
	// wastePerBacklog for each cluster's worth of queued GPUs, up to wasteMax. A lone gang on
	// a busy cluster thus gets its quickest option, and one in a deep backlog its most efficient.
	wasteBase, wastePerBacklog, wasteMax float64
	// spanSlowdown is the assumed slowdown for each topology level beyond the preferred one.
	// Short gangs therefore spread out to stay warm, and long ones do not.
	spanSlowdown float64
	// briefWait is a wait for warm lanes that is not worth a preemption.
	briefWait time.Duration
	// reprice is how often a gang that waits for warm lanes reconsiders its other options.
	reprice time.Duration
	// lightLoad is the share of free GPUs above which a gang loads rather than preempts.
	lightLoad float64

	// negligibleLoad is the share of a gang's estimate below which its load is ignored.
	negligibleLoad float64
	// The next three are in load times. A lane keeps its model for minTenure while gangs
	// are queued for it. A gang leads its tier for at most patience before it may evict
	// any lane. Lanes that exceed their model's demand for lastingSurplus are spare.
	// The tenure limits switching under a backlog to 5 to 10 % of GPU time, and the last rule
	// preserves long-run fair shares.
	minTenure, patience, lastingSurplus time.Duration

	// wakesPerLoad gives the wake time of a model for which none is known.
	wakesPerLoad time.Duration
	// A background load must be worth preloadGain times the model that it evicts. A lane whose
	// load failed waits for the load time, and at least preloadRetry.
	preloadGain  float64
	preloadRetry time.Duration
	// Every preloadPeriod, preloadNodes nodes are offered the best preloadModels of each family.
	preloadPeriod               time.Duration
	preloadNodes, preloadModels int

	// protection is the default protection, as a multiple of the restart cost.
	protection time.Duration
	// leastLoss is the run time that a fruitless attempt counts as having lost.
	leastLoss time.Duration
	// A gang that passes higher tiers is protected for minSlice, or sliceRestarts restart
	// costs if that is longer.
	minSlice, sliceRestarts time.Duration

	// defaultEstimate is assumed for a gang with neither an estimate nor a max_run.
	defaultEstimate time.Duration

	// These limit the work of one decision: passes over the queue, gangs examined in one
	// tenant's queue, urgent gangs per tier and per tenant, and runs tried at a larger size.
	maxPasses, maxLookahead, maxUrgent, maxUrgentPerTenant, maxGrowths int
	// A shortlist of victims takes, beyond one per member, the spareVictims cheapest of
	// sampledVictims runs in each pool.
	sampledVictims, spareVictims int
}{
	reservations: 4, extraReservations: 32,
	keepPosition:     5 * time.Minute,
	urgentWithin:     10 * time.Minute,
	overtakenTargets: 4,
	missedDeadline:   time.Hour,
	lastResort:       30 * 24 * time.Hour,
	floodShare:       0.25,

	maxWait:      15 * time.Minute,
	reviewPeriod: 5 * time.Minute, maxReviews: 32,
	maxDrain:       30 * time.Minute,
	minRunRestarts: 8,
	turn:           4 * time.Hour,
	briefRun:       10 * time.Minute,
	maxPayback:     time.Hour,
	muchFaster:     1.25, savedPerWait: 10,
	lossPerSave: 4,

	wasteBase: 0.3, wastePerBacklog: 8, wasteMax: 32,
	spanSlowdown: 0.02,
	briefWait:    time.Second,
	reprice:      time.Second,
	lightLoad:    0.25,

	negligibleLoad: 0.01,
	minTenure:      20, patience: 10, lastingSurplus: 10,

	wakesPerLoad: 10,
	preloadGain:  2, preloadRetry: 10 * time.Second,
	preloadPeriod: time.Second, preloadNodes: 128, preloadModels: 32,

	protection: 2,
	leastLoss:  15 * time.Second,
	minSlice:   3 * time.Minute, sliceRestarts: 4,

	defaultEstimate: 10 * time.Minute,

	maxPasses: 16, maxLookahead: 256, maxUrgent: 64, maxUrgentPerTenant: 8, maxGrowths: 16,
	sampledVictims: 24, spareVictims: 3,
}

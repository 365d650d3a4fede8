package gang

// Inquiry asks when gangs will run, in one query to the leader.
type Inquiry struct {
	Gangs []ID
	// Specs have not been submitted. Each is considered alone.
	Specs []Spec
}

// Prospects answers an Inquiry. It names no gang, tenant or node that the inquiry did not.
type Prospects struct {
	// Gangs omits those that are unknown or archived.
	Gangs map[ID]Prospect
	// Openings has one entry for each of the inquiry's Specs.
	Openings []Opening
}

// Prospect is when an accepted gang should run.
type Prospect struct {
	State State
	// Code says why it waits. It is CodeConstraint whenever the usable nodes could not hold it even if idle.
	Code Code
	// Position is from 1, and 0 if it does not wait for GPUs. A gang that is outside the scheduler's
	// queue, as after a failure, has the position at which it would return.
	Position int
	GPUs     int
	// Ready is its expected first step, after any load, and 0 once it runs. Ends is its expected end.
	// Both are Unix milliseconds, or 0 if unknown.
	Ready, Ends int64
}

// MaxOpenings bounds Opening.Ready.
const MaxOpenings = 256

// Opening is what gangs of one specification would get if they were submitted now.
type Opening struct {
	// Code says why the first would wait, and is empty if it would not.
	Code     Code
	Position int
	// Parallel is how many of them the cluster and their quota can run at once.
	Parallel int
	// Ready has the expected first step of each of those, in order, in Unix milliseconds. It is empty if they cannot start.
	Ready []int64
	// Slowdown is the factor on their run time at the largest size that the cluster can hold.
	Slowdown float64
}

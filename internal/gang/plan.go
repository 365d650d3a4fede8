package gang

// Plan predicts what a submission would do. Times are Unix milliseconds.
type Plan struct {
	// At is the time of the state that it starts from.
	At int64
	// CutOff is the simulated time at which the computation ran out of time; 0 if it did not.
	CutOff int64
	Gangs  []PlannedGang
}

// PlannedGang is the prediction for one gang or array element.
type PlannedGang struct {
	Name string
	GPUs int
	// Starts is the first placement, and Ends its expected end. Both are 0 if unknown.
	Starts, Ends int64
	Members      []MemberStatus
	// Warm counts the members that would find their model loaded.
	Warm int
	// Code and Reason say why it would not start at once. They name no other gang.
	Code     Code
	Reason   string
	Position int
	Victims  []Victim
	// Downloads means that nodes must first fetch its weights or image, which Starts ignores.
	Downloads bool
}

// Victim is a gang that would be stopped for another.
type Victim struct {
	ID           ID
	Tenant, Tier string
	GPUs         int
	// ShrinksTo is its size after a resize; 0 if it is preempted.
	ShrinksTo int
	// Moves is set if it continues on other GPUs.
	Moves bool
	Mode  string
	At    int64
}

package gang

import "slices"

// Explanation is a gang's status with its forecast, as shown by `gangd explain`.
type Explanation struct {
	Status
	// Waiting is the number of pending gangs. Ahead has the first MaxAhead of the gangs that precede this one in the queue.
	Waiting int     `json:"waiting,omitempty"`
	Ahead   []Ahead `json:"ahead,omitempty"`
	// Starts is the expected start of a queued gang, and Ends the expected end of a queued or
	// running one. Both are Unix milliseconds, or 0 if unknown.
	Starts int64 `json:"starts,omitempty"`
	Ends   int64 `json:"ends,omitempty"`
	// Protected is the end of a placed gang's protection from gangs of other models, in Unix
	// milliseconds. It is 0 once that has passed, or while the first step is overdue.
	Protected int64 `json:"protected,omitempty"`
	// ModelLocation is set only for a queued gang.
	ModelLocation *ModelLocation `json:"model_location,omitempty"`
}

// MaxAhead limits Explanation.Ahead.
const MaxAhead = 5

// Ahead is a gang that is before another.
type Ahead struct {
	ID     ID     `json:"id"`
	Tier   string `json:"tier"`
	Tenant string `json:"tenant"`
	GPUs   int    `json:"gpus"`
	Code   Code   `json:"code,omitempty"`
}

// Shares says who has how much of the cluster.
type Shares struct {
	// Capacity is the number of GPUs in order, Running those that gangs hold, and
	// Free those that none holds.
	Capacity int `json:"capacity"`
	Running  int `json:"running"`
	Free     int `json:"free"`
	// Goodput is the share of GPU time that advanced gangs during the last GoodputMillis.
	Goodput       float64 `json:"goodput,omitempty"`
	GoodputMillis int64   `json:"goodput_window_ms,omitempty"`
	// Activity is that of all tenants.
	Activity GPUActivity `json:"activity,omitzero"`
	// Tenants are by name, Tiers by priority, highest first.
	Tenants []TenantShare `json:"tenants"`
	Tiers   []TierShare   `json:"tiers"`
	// Organizations are the totals of the configured ones, by name.
	Organizations []TenantShare `json:"organizations,omitempty"`
	// Parking is nil if no lane can switch models.
	Parking *ParkingSummary `json:"parking,omitempty"`
}

// Visible returns what a tenant may see: itself, its organization's totals, and the tiers.
func (s Shares) Visible(tenant string) Shares {
	s.Activity = GPUActivity{}
	s.Parking = nil
	s.Tenants = slices.DeleteFunc(slices.Clone(s.Tenants), func(t TenantShare) bool { return t.Name != tenant })
	s.Organizations = slices.DeleteFunc(slices.Clone(s.Organizations), func(o TenantShare) bool {
		return len(s.Tenants) == 0 || s.Tenants[0].Organization != o.Name
	})
	return s
}

// TenantShare is what one tenant or organization has, wants, and is entitled to, in GPUs.
type TenantShare struct {
	Name         string  `json:"name"`
	Organization string  `json:"organization,omitempty"` // of a tenant
	Weight       float64 `json:"weight"`
	Guaranteed   int     `json:"guaranteed,omitempty"`
	MaxGPUs      int     `json:"max_gpus,omitempty"`
	Running      int     `json:"running"`
	// Activity is zero for an organization.
	Activity GPUActivity `json:"activity,omitzero"`
	// Waiting counts its gangs that wait, and Wanted the GPUs that these prefer;
	// gangs that are held count in neither.
	Waiting int `json:"waiting"`
	Wanted  int `json:"wanted"`
	// Entitled is its weighted max-min share of the capacity, over what all
	// tenants run and want: nobody is given more than that, or than its cap, and
	// what one leaves goes to the others by weight.
	Entitled float64 `json:"entitled"`
	// Past is its use that fades. Of two tenants of a tier goes first who has less
	// Running and Past for its weight.
	Past float64 `json:"past"`
	// GPUMillis is all that was charged for gangs that have left their GPUs.
	GPUMillis int64 `json:"gpu_ms"`
}

// TierShare is what one tier has and wants.
type TierShare struct {
	Name     string  `json:"name"`
	Priority int     `json:"priority"`
	MinShare float64 `json:"min_share,omitempty"`
	// CreditGPUSeconds is what it has saved up of its min_share.
	CreditGPUSeconds float64 `json:"credit_gpu_s,omitempty"`
	Running          int     `json:"running"`
	Waiting          int     `json:"waiting"`
	Wanted           int     `json:"wanted"`
	// OldestMillis is how long the one that came first has waited.
	OldestMillis int64 `json:"oldest_ms,omitempty"`
	// MedianMillis is the median time from acceptance to placement of the last Starts.
	Starts       int   `json:"starts,omitempty"`
	MedianMillis int64 `json:"median_wait_ms,omitempty"`
	TargetMillis int64 `json:"target_wait_ms,omitempty"`
	// Met of the last FirstSteps gangs reached their first step within TargetMillis.
	Met        int `json:"met,omitempty"`
	FirstSteps int `json:"first_steps,omitempty"`
	// WarmAttempts of the last Attempts opened no lane.
	Attempts     int `json:"attempts,omitempty"`
	WarmAttempts int `json:"warm_attempts,omitempty"`
	// FirstStepMillis is the recent median time from acceptance to the first step.
	FirstStepMillis int64 `json:"median_first_step_ms,omitempty"`
}

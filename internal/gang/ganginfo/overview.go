package ganginfo

import (
	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// Overview describes every gang that is not archived, at a fraction of the cost of their statuses.
type Overview struct {
	Gangs []Summary // in order of acceptance
	// WarmModels maps each idle lane to the model that it has loaded.
	WarmModels map[gang.LaneID]string
}

// Summary is one row of a gang table. It names no other gang. Times are Unix milliseconds.
type Summary struct {
	ID                            gang.ID
	State                         gang.State
	Tenant, Tier, Template, Model string
	GPUs                          int
	Held, Blocked                 bool
	// Since is the time of the gang's latest change of phase: when it was queued, was placed or ended.
	Since int64

	// Position, Code, Detail and Starts describe a pending gang. Starts is 0 without a reservation.
	Position int
	Code     client.WaitCode
	Detail   string
	Starts   int64

	Step, Steps int
	// Telemetry and IdleMillis are the same as in Status. Utilization is set once the gang has ended.
	Telemetry   *client.Telemetry
	IdleMillis  int64
	Utilization gang.Utilization
	// Why is the stop reason of a gang that has ended.
	Why string
}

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

// Summary is one row of a gang table. Times are Unix milliseconds.
type Summary struct {
	ID                            gang.ID
	State                         gang.State
	Tenant, Tier, Template, Model string
	GPUs                          int
	Held, Blocked                 bool
	// Spec is shared with the coordinator, and has the gang's secrets. It may be nil.
	Spec *gang.Spec
	// Since is the time of the gang's latest change of phase: when it was queued, was placed or ended.
	Since int64

	// These are the same as in Status. Wait and Reason may name other tenants' gangs.
	Attempt     int
	Why         string
	Position    int
	Code        client.WaitCode
	Reason      string
	Wait        *WaitReason
	Telemetry   *client.Telemetry
	IdleMillis  int64
	IdleWarning string

	Step, Steps int
	// Utilization is set once the gang has ended.
	Utilization gang.Utilization
	// Interrupted is when the gang was last preempted or otherwise stopped for a restart, or 0 if Why is not about that.
	Interrupted int64
}

// Status returns the part of the gang's status that a row of a list shows.
func (s *Summary) Status() Status {
	return Status{
		Record: gang.Record{
			ID: s.ID, State: s.State, Tenant: s.Tenant, Tier: s.Tier, Template: s.Template, GPUs: s.GPUs, Held: s.Held,
			Attempt: s.Attempt, Why: s.Why, Utilization: s.Utilization,
		},
		Position: s.Position, Code: s.Code, Reason: s.Reason, Wait: s.Wait,
		Telemetry: s.Telemetry, IdleMillis: s.IdleMillis, IdleWarning: s.IdleWarning,
		Owner: s.Spec.Owner(), Description: s.Spec.Description(),
	}
}

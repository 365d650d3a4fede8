package state

import (
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
)

// A gang that starts at the expense of a pending one holds its GPUs on loan: it backfilled on that gang's
// reservation, used the quota held for it, or took a turn from it. It must yield when its time is up and the
// lender can start, so a false estimate gains nothing.

// Loan is the zero value for a run that started in its own right.
type Loan struct {
	Lender gang.ID `json:"lender,omitempty"`
	// Passed lists the gangs, of its tier or a higher one, on whose reservations it started.
	Passed []gang.ID `json:"passed,omitempty"`
	// Due is when its time is up, whether or not it can save.
	Due time.Time `json:"due,omitzero"`
	// Backfill is set if it also yields earlier, once it can be reclaimed.
	Backfill bool `json:"backfill,omitempty"`
	// Until is when reservations expect its GPUs back. It is zero if they expect the run to end first.
	Until time.Time `json:"until,omitzero"`
	// Missed counts the review periods in which a reservation was due, and could not take the GPUs back.
	Missed int `json:"missed,omitempty"`
}

// FreeAt is when reservations expect a run's GPUs.
func (r *Run) FreeAt() time.Time {
	if until := r.Loan.Until; !until.IsZero() && r.Stop == nil {
		return Earlier(until, r.End)
	}
	return r.End
}

// Displacement is what a preemption means for the victim's next start.
type Displacement struct {
	// PreemptsFrom is when it may preempt others. Until then it waits for its preemptor to end.
	PreemptsFrom time.Time `json:"preempts_from,omitzero"`
	// Payback is how long its next attempt must run to repay the restart, if a higher tier preempted it.
	Payback time.Duration `json:"payback_ns,omitempty"`
	// Lent are its GPUs, if it gave them up for another tenant's turn.
	Lent gang.Placement `json:"lent,omitempty"`
}

// Matters reports whether the displacement can still affect a decision.
func (d *Displacement) Matters() bool {
	return d.Payback > 0 || d.Lent != nil || !d.PreemptsFrom.IsZero()
}

// QuotaHold keeps room in a quota for its first gang. Otherwise narrow gangs would take each GPU that the quota
// frees, and a wide one would never fit. It is to a quota what a reservation is to GPUs.
type QuotaHold struct {
	Gang *Pending
	// Window is the time until the gang could start. Gangs that end or yield within it may use the room.
	Window time.Duration
	// OwnWindow applies to the gang's own tenant and tier instead. They may delay it until it has waited for MaxWait.
	OwnWindow time.Duration
}

// quotaHolds holds the rules and the holds, by tenant or organization.
type quotaHolds struct {
	Config    *contract.Config
	ByAccount map[*fairshare.Account]QuotaHold
}

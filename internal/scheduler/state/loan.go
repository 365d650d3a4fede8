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

// Loan holds the terms on which a run borrows its GPUs. It is the zero value for a run that borrows nothing.
type Loan struct {
	Lender gang.ID `json:"lender,omitempty"`
	// Passed lists the gangs, in the run's tier or a higher one, on whose reservations the run started.
	Passed []gang.ID `json:"passed,omitempty"`
	// Due is when the run must yield, whether or not it can save.
	Due time.Time `json:"due,omitzero"`
	// Backfill is set if the run must also yield before Due, once it can be reclaimed.
	Backfill bool `json:"backfill,omitempty"`
	// Until is when reservations expect the GPUs back. It is zero if they expect the run to end first.
	Until time.Time `json:"until,omitzero"`
	// Missed counts the review periods in which a reservation was due, and could not take the GPUs back.
	Missed int `json:"missed,omitempty"`
}

// FreeAt returns when reservations expect a run's GPUs to be free.
func (r *Run) FreeAt() time.Time {
	if until := r.Loan.Until; !until.IsZero() && r.Stop == nil {
		return Earlier(until, r.End)
	}
	return r.End
}

// Displacement holds the effects of a preemption on the victim's next start.
type Displacement struct {
	// PreemptsFrom is when the victim may preempt other gangs. Until then it waits for its preemptor to end.
	PreemptsFrom time.Time `json:"preempts_from,omitzero"`
	// Payback is how long the next attempt must run to repay the restart. It is set if a higher tier preempted the victim.
	Payback time.Duration `json:"payback_ns,omitempty"`
	// Lent is the victim's placement, if it gave up its GPUs for another tenant's turn.
	Lent gang.Placement `json:"lent,omitempty"`
}

// Matters reports whether the displacement can still affect a decision.
func (d *Displacement) Matters() bool {
	return d.Payback > 0 || d.Lent != nil || !d.PreemptsFrom.IsZero()
}

// QuotaHold reserves part of a quota for the first gang that waits for it, as a reservation does for GPUs. Otherwise
// narrow gangs would take each GPU that the quota frees, and a wide gang would never fit.
type QuotaHold struct {
	Gang *Pending
	// Window is the time until the gang could start. Gangs that end or yield within that time may use the held quota.
	Window time.Duration
	// OwnWindow replaces Window for gangs of the same tenant and tier. They may delay the gang until it has waited for MaxWait.
	OwnWindow time.Duration
}

// quotaHolds holds the quota holds by tenant or organization, and the configuration needed to apply them.
type quotaHolds struct {
	Config    *contract.Config
	ByAccount map[*fairshare.Account]QuotaHold
}

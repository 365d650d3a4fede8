package state

import (
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
)

// A gang that starts at the expense of a pending gang holds its GPUs on loan from that gang, the lender. This happens
// if it backfills on the lender's reservation, uses the quota held for the lender, or takes a turn on the lender's
// GPUs. The borrower must stop once the loan is due and the lender can start, so a false estimate gains it nothing.

// Loan holds the terms on which a run borrows its GPUs. It is the zero value for a run that borrows nothing.
type Loan struct {
	Lender gang.ID `json:"lender,omitempty"`
	// Passed lists the gangs, in the run's tier or a higher one, on whose reservations the run started.
	Passed []gang.ID `json:"passed,omitempty"`
	// Due is when the run must yield, whether or not it can save.
	Due time.Time `json:"due,omitzero"`
	// Backfill is set if the run may also be stopped before Due, as soon as it has had its minimum run and can save.
	Backfill bool `json:"backfill,omitempty"`
	// Trial is set if the loan rests on an estimate that the run's owner never gave. The run is stopped at TrialEnd.
	Trial bool `json:"trial,omitempty"`
	// Until is when reservations expect the GPUs back. It is zero if they expect the run to end first.
	Until time.Time `json:"until,omitzero"`
	// Missed counts the review periods in which a reservation was due but could not take the GPUs back.
	Missed int `json:"missed,omitempty"`
}

// TrialEnd returns when a trial run ends.
func (r *Run) TrialEnd() time.Time { return r.Ready.Add(contract.TrialRun) }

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
	// Window is the time until Gang could start. Other gangs may use the held quota if they end, or can be stopped,
	// within that time.
	Window time.Duration
	// SameTenantWindow replaces Window for gangs with the same tenant and tier as Gang. They may delay Gang until it
	// has waited for MaxWait.
	SameTenantWindow time.Duration
}

// quotaHolds holds the quota holds by tenant or organization, and the configuration needed to apply them.
type quotaHolds struct {
	Config    *contract.Config
	ByAccount map[*fairshare.Account]QuotaHold
}

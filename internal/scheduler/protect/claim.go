package protect

import (
	"time"

	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/preemption"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// Ground is the reason that a pending gang may take a run's GPUs.
type Ground int

const (
	NoGround    Ground = iota
	ByTier             // the gang's tier preempts the run's tier
	AsOwner            // the run borrows GPUs that the gang's owner is guaranteed
	ByWindow           // the run is on nodes that a window reserves for the gang's tenant
	ByLoan             // the run holds the gang's GPUs on loan, and the loan is due
	ByMove             // the run continues on other GPUs
	ByFairShare        // the run's owner has more than its share of their tier
	ByEnd              // the run is about to end by itself
)

// Claim is a pending gang's claim to the GPUs of running gangs, and decides which runs the gang may displace. It
// judges every run by what the run's tier, tenant and organization hold now. A protection therefore ends with the
// situation that justified it. A Claim is valid until the next start or stop.
type Claim struct {
	Engine *state.Engine
	Gang   *state.Pending
	GPUs   int
	// Guaranteed is set if the gang is within a guarantee, and AtQuota if it exceeds a quota.
	Guaranteed, AtQuota bool
	// InWindow is set if the gang may take back the nodes that an active window reserves for its tenant.
	InWindow bool
	// Stuck is set during a review if the gang may reserve GPUs, but none will be free within MaxDrain.
	Stuck bool
	// MaxGround is the last Ground that the claim considers. Only reviews go beyond ByLoan.
	MaxGround Ground
	budgets   map[budgetKey]*preemption.Budget
}

// budgetKey identifies a budget: the number of GPUs that one protection rule lets victims take from an account, a tier or both.
type budgetKey struct {
	rule    ganginfo.Protection
	account *fairshare.Account
	tier    *state.Tier
	gpu     string // the GPU model that the victims require
}

// Verdict states whether and from when a run may be displaced.
type Verdict struct {
	Ground Ground
	// Rule protects the run until From, or indefinitely if Ground is NoGround.
	Rule ganginfo.Protection
	From time.Time
	// Optional is set if the stop is not worth losing unsaved work.
	Optional bool
	// TakesTurn is set if the gang only borrows the run's GPUs for a turn, because keeping them would violate a share.
	TakesTurn bool
	// Draws lists the budgets that stopping this run uses up. They limit which other runs may be displaced together with it.
	Draws []preemption.Draw
}

func (v *Verdict) postpone(rule ganginfo.Protection, until time.Time) {
	if until.After(v.From) {
		v.Rule = rule
		v.From = until
	}
}

// draw charges the run to a budget. If the budget cannot cover even this run, the verdict becomes NoGround.
func (v *Verdict) draw(rule ganginfo.Protection, d preemption.Draw) {
	switch {
	case v.Ground == NoGround:
	case d.From.GPUs < d.MinRemaining:
		*v = Verdict{Rule: rule}
	default:
		v.Draws = append(v.Draws, d)
	}
}

func (c *Claim) budget(key budgetKey, gpus func() float64) *preemption.Budget {
	if c.budgets[key] == nil {
		if c.budgets == nil {
			c.budgets = make(map[budgetKey]*preemption.Budget)
		}
		c.budgets[key] = &preemption.Budget{GPUs: gpus()}
	}
	return c.budgets[key]
}

// Judge returns the verdict on a run. keepsLanes is set if the run would not lose its loaded weights.
func (c *Claim) Judge(r *state.Run, keepsLanes bool) Verdict {
	if r.Spec.Pinned {
		return Verdict{Rule: ganginfo.ProtectedPinned}
	}
	v := c.MayStop(r)
	if v.Ground == ByWindow || v.Rule == ganginfo.ProtectedWindow {
		return v
	}
	if v.Ground == NoGround && c.MaxGround >= ByMove && c.mayMove(r) {
		v = Verdict{Ground: ByMove}
	}
	if v.Ground == NoGround {
		return v
	}
	e := c.Engine
	v.postpone(ganginfo.ProtectedStartup, e.TimeAt(ProtectedUntil(r, c.Gang.Tier, keepsLanes)))
	if v.Ground >= ByMove {
		v.Optional = true
		v.postpone(ganginfo.ProtectedMinRun, MinRunEnd(r, &e.Config, e.Now))
	}
	return v
}

// MayStop returns the ground on which the gang may stop a run, ignoring the run's startup protection and minimum run.
func (c *Claim) MayStop(r *state.Run) (v Verdict) {
	pending := c.Gang
	counted := r.Tier
	switch {
	case c.InWindow && Intrudes(c.Engine, r, pending.Spec.Tenant):
		return Verdict{Ground: ByWindow}
	case c.shieldedByWindow(r):
		return Verdict{Rule: ganginfo.ProtectedWindow}
	case c.borrowsGuarantee(r):
		v.Ground = AsOwner
		counted = nil
	case pending.Tier.Outranks(r):
		v.Ground = ByTier
		ownLimit := c.ownsLower(r) && (c.Guaranteed || c.AtQuota)
		if !ownLimit && !(c.MaxGround >= ByLoan && MayRecall(c.Engine, r, pending)) {
			c.protectMinShare(&v, r)
		}
	case c.MaxGround >= ByLoan && MayRecall(c.Engine, r, pending):
		v = c.recallLoan(r)
	case r.Tier == pending.Tier && r.Tenant == pending.Tenant:
		v.Rule = ganginfo.ProtectedSameTenant
	case r.Tier != pending.Tier || c.MaxGround < ByFairShare || !c.Engine.Config.Reclaims():
		v.Rule = ganginfo.ProtectedTier
	case MinRunEnd(r, &c.Engine.Config, c.Engine.Now).IsZero():
		v.Rule = ganginfo.ProtectedNoCheckpoint
	default:
		v.Ground = ByFairShare
		c.protectFairShare(&v, r)
	}
	c.protectGuarantees(&v, r, counted)
	return v
}

// ownsLower reports whether a run belongs to the gang's tenant or organization, and is in a tier that the gang preempts.
func (c *Claim) ownsLower(r *state.Run) bool {
	return r.Tenant.Top() == c.Gang.Tenant.Top() && c.Gang.Tier.Outranks(r)
}

// isShort reports whether the gang is expected to be so short that it may take a turn immediately.
func (c *Claim) isShort() bool {
	return turnRun(&c.Engine.Config, c.Gang) <= contract.MaxDrain && !c.Gang.Spec.Pinned
}

// ByTierOnly reports whether the gang may preempt only lower tiers. It then has the same possible victims as any
// other such gang of its tier.
func (c *Claim) ByTierOnly() bool {
	return !c.Guaranteed && !c.AtQuota && !c.InWindow && c.MaxGround < ByLoan
}

const (
	explainPinned     = "is not preemptible"
	explainTier       = "is in a tier that this gang cannot preempt"
	explainSameTenant = "has the same tenant and tier"
)

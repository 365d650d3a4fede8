package coordinator

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/policy"
	"github.com/gangd/gangd/internal/scheduler"
)

// largeLoss is the minimum run time that a preemption must destroy for the gang's owner to be warned.
const largeLoss = 15 * time.Minute

// warnOfLoss records a warning that explains how to protect a gang, on the first preemption that destroys much of its
// work. It must be called before the stop, while the engine still knows the attempt's progress.
func (st *stopper) warnOfLoss(g *gangs.Gang, d scheduler.Stop, mode scheduler.Mode) {
	preemptor := st.gangs.Get(d.For)
	if preemptor == nil || g.PreemptionWarning() != "" {
		return
	}
	if d.ByWindow {
		return // neither a guarantee nor a tier would have helped, and the loss does not recur
	}
	if !policy.Governs(g.Spec()) {
		return // gangd wrote this gang's specification, so no owner can apply the remedies
	}
	// A runner pauses during its last save, so a graceful stop loses nothing. An ordinary program's last save may be old.
	if mode == scheduler.Graceful && !g.IsOrdinaryProgram() {
		return
	}
	lost := g.UnsavedWork(st.step.Now())
	if lost < largeLoss {
		return
	}
	// Tenants read this text, so it does not name the preemptor.
	warning := fmt.Sprintf("attempt %d lost %s of work to a preemption, and the gang may never finish while the cluster is busy; to protect it, %s",
		g.Attempt(), wholeMinutes(lost), strings.Join(st.lossRemedies(g, preemptor), ", or "))
	if preemptor.Tier() == g.Tier() && st.exceedsEstimate(g) {
		warning += "; also set an accurate estimate, because a gang that runs longer than expected can be preempted by its own tier"
	}
	st.gangs.WarnOfPreemption(g, warning)
}

// lossRemedies lists the changes that would protect a gang from such a preemptor.
func (st *stopper) lossRemedies(g, preemptor *gangs.Gang) []string {
	remedies := []string{"save checkpoints"}
	if g.Spec().Checkpoint != nil {
		remedies = []string{"save checkpoints faster or more often"}
	}
	// A guarantee does not protect a gang from its own tenant.
	if preemptor.Tenant() != g.Tenant() {
		remedies = append(remedies, "ask an operator for a guarantee")
	}
	priority := st.engine.Tier(g.Tier()).Priority
	isHigher := func(tier scheduler.Tier) bool { return tier.Priority > priority }
	if slices.ContainsFunc(st.engine.Rules().Tiers, isHigher) {
		remedies = append(remedies, "use a higher tier")
	}
	return remedies
}

// exceedsEstimate reports whether a running gang has run past the estimate that its owner gave.
func (st *stopper) exceedsEstimate(g *gangs.Gang) bool {
	spec := g.Spec()
	return spec.Estimate > 0 && !spec.LearnedEstimate && st.engine.ProgressAt(g.ID(), st.step.Now()) > spec.Estimate
}

// wholeMinutes formats a duration of at least a minute, as in "3h12m".
func wholeMinutes(d time.Duration) string {
	return strings.TrimSuffix(d.Truncate(time.Minute).String(), "0s")
}

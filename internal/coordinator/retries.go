package coordinator

import (
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// presumedProgress is the run time that counts as progress for a program that manages its own checkpoints.
const presumedProgress = time.Hour

// spendRetry counts a failure against infra_retries. Progress since the previous failure restores the
// budget. Run time counts only if a node failed: a program that always crashes after a day must still end.
func (e *env) spendRetry(g *entry, party gang.Party) {
	step := 0
	if s := g.rec.Newest(); s != nil {
		step = s.Step
	}
	unmanaged := g.mute && g.spec.Checkpoint == nil && g.rec.State == gang.Running
	if step > g.rec.FailedAtStep && step != g.startupStep || unmanaged && party == gang.PartyNode && e.now.Sub(g.runBegan) >= presumedProgress {
		g.rec.Failures = 0
	}
	g.rec.Failures++
	g.rec.FailedAtStep = step
}

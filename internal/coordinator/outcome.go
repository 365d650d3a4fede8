package coordinator

import (
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/outcomes"
	"github.com/gangd/gangd/internal/fleet/catalog"
)

// endingOf describes a gang that has just ended to the counter of rollouts.
func endingOf(g *gangs.Gang) outcomes.Ending {
	return outcomes.Ending{
		Record: g.Record(), Spec: g.Spec(), Refused: g.RequestRefused(), Ordinary: g.IsOrdinaryProgram(), Steps: g.Progress().Step,
		Disturbed: g.StoreOutage() || g.ResumeCheckpoint() != nil,
	}
}

// RolloutResults returns how the gangs of a rollout have ended, by digest. It omits the gangs of videos.
func (v View) RolloutResults(model string, started int64) map[string]catalog.Results {
	return v.core.outcomes.Results(model, started)
}

package hooks

import (
	"context"
	"fmt"

	"github.com/gangd/gangd/plugins/driver/keeper/launch"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
)

// Rendezvous gives the runners of a template with load_together their ranks in the gang before they load the model.
type Rendezvous struct{ launch.LaneOnly }

func (Rendezvous) PrepareLane(_ context.Context, a machine.Prepare, d *launch.LaneDraft) error {
	if !d.Lane.LoadTogether {
		return nil
	}
	if a.For.GetMasterPort() == 0 {
		return fmt.Errorf("%w: the gang was submitted before its template had load_together = true: submit it again", machine.ErrInput)
	}
	d.LoadsFor = a.For
	return nil
}

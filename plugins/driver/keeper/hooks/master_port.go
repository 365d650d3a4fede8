package hooks

import (
	"context"
	"fmt"

	"github.com/gangd/gangd/internal/node/portrange"
	"github.com/gangd/gangd/plugins/driver/keeper/launch"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
)

// MasterPort finds a port for the first rank to listen on, and keeps other lanes from using it until this lane's next
// reservation. Another program may still bind the port before the rank does, or use it as a source port. The rank
// then fails to listen, and gangd retries with another port.
type MasterPort struct {
	launch.RunOnly
	reservation *portrange.Reservation
}

func (h *MasterPort) PrepareRun(ctx context.Context, d *launch.RunDraft) (err error) {
	if d.Lane.PrivateNetwork && int(d.Run.GetWorld()) > d.Lane.Ranks() {
		return fmt.Errorf("%w: the template now has private_network = true, which allows only one member", machine.ErrInput)
	}
	if d.Run.GetMember() > 0 {
		d.MasterAddress = d.Run.GetMasterAddress()
		d.MasterPort = d.Run.GetMasterPort()
		return nil
	}
	// The previous port is the last choice, because the ranks of an earlier attempt may still dial it.
	previous := h.reservation
	h.reservation, err = d.Lane.Node.Ports.Reserve(ctx)
	if previous != nil {
		previous.Close()
		if err != nil {
			h.reservation, err = d.Lane.Node.Ports.Reserve(ctx)
		}
	}
	if err != nil {
		return fmt.Errorf("reserve MASTER_PORT: %w", err)
	}
	d.MasterAddress = d.Lane.Node.AdvertiseAddress
	d.MasterPort = uint32(h.reservation.Port)
	return nil
}

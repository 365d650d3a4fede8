package keeper

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/gangd/gangd/internal/gang"
)

// reserveMasterPort finds a port for the first rank to listen on, and keeps other lanes away from it
// until this lane's next reservation. Another program may still take it before the rank does, or
// connect from it. The rank then fails to listen, and gangd retries with another port.
func (r *ranks) reserveMasterPort(ctx context.Context) (uint32, error) {
	// The previous port is the last choice, because the ranks of an earlier attempt may still dial it.
	reserved, err := r.cfg.Node.Ports.Reserve(ctx)
	if previous := r.masterPort.Swap(reserved); previous != nil {
		previous.Close()
		if err != nil {
			return r.reserveMasterPort(ctx)
		}
	}
	if err != nil {
		return 0, fmt.Errorf("reserve MASTER_PORT: %w", err)
	}
	return uint32(reserved.Port), nil
}

// reservedPorts returns the ports that Nomad has reserved for the lane's gang, by label.
func reservedPorts(env map[string]string) map[string]uint32 {
	ports := make(map[string]uint32)
	for name, value := range env {
		if label, isPort := strings.CutPrefix(name, gang.PortPrefix); isPort {
			if port, err := strconv.ParseUint(value, 10, 16); err == nil {
				ports[label] = uint32(port)
			}
		}
	}
	return ports
}

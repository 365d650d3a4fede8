package keeper

import (
	"strconv"
	"strings"

	"github.com/gangd/gangd/internal/gang"
)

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

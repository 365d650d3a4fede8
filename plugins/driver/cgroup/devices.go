package cgroup

import (
	"errors"
	"fmt"
	"math"

	"github.com/moby/sys/userns"
	"github.com/opencontainers/cgroups"
	_ "github.com/opencontainers/cgroups/devices" // sets DevicesSetV1 and DevicesSetV2
	"github.com/opencontainers/cgroups/devices/config"
)

// AnyMinor stands for all devices of a major number.
const AnyMinor = math.MaxUint32

// Device is the number of a device file, which is what the kernel goes by: its
// path says nothing, and a container may have files of its own.
type Device struct {
	Block        bool // else a character device
	Major, Minor uint32
}

// AllowDevices lets the processes of the group open these devices and no
// others, from now on; what is open stays so. Device files may be made as ever:
// launchers do that, and making one opens nothing. It is called once.
func (g Group) AllowDevices(devices []Device) error {
	rules := []*config.Rule{
		{Type: config.CharDevice, Major: config.Wildcard, Minor: config.Wildcard, Permissions: "m", Allow: true},
		{Type: config.BlockDevice, Major: config.Wildcard, Minor: config.Wildcard, Permissions: "m", Allow: true},
	}
	for _, d := range devices {
		rule := &config.Rule{Type: config.CharDevice, Major: int64(d.Major), Minor: int64(d.Minor), Permissions: "rwm", Allow: true}
		if d.Block {
			rule.Type = config.BlockDevice
		}
		if d.Minor == AnyMinor {
			rule.Minor = config.Wildcard
		}
		rules = append(rules, rule)
	}
	var err error
	switch {
	case userns.RunningInUserNS(): // where the library does nothing, and reports success
		err = errors.New("not possible in a user namespace")
	case g.Devices != "":
		err = cgroups.DevicesSetV1(g.Devices, &cgroups.Resources{Devices: rules})
	case g.V2 != "":
		err = cgroups.DevicesSetV2(g.V2, &cgroups.Resources{Devices: rules})
	default:
		err = errors.New("no cgroup hierarchy supports it")
	}
	if err != nil {
		return fmt.Errorf("restrict cgroup device access: %w", err)
	}
	return nil
}

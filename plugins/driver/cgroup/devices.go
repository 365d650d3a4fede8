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

// AnyMinor matches all devices of a major number.
const AnyMinor = math.MaxUint32

// Device identifies a device by its type and numbers, as the kernel does. The path of a device file is irrelevant,
// and a container may have its own device files.
type Device struct {
	Block        bool // false for a character device
	Major, Minor uint32
}

// AllowDevices lets the group's processes open only these devices from now on. Files that are already open stay open.
// Creating device files remains allowed, because launchers do that, and it gives no access. AllowDevices is called
// once for a group.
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
	case userns.RunningInUserNS(): // there the library does nothing, but reports success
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

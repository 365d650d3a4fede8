package devfiles

import (
	"io/fs"
	"os"
	"strconv"
	"strings"
)

// paramsFile lists the parameters of the nvidia kernel module, as lines of "Name: decimal".
const paramsFile = "/proc/driver/nvidia/params"

// access holds the owner and mode for a new device file.
type access struct {
	uid, gid int
	mode     fs.FileMode
	// unmanaged is true if the operator creates the device files, so gangd must not create them.
	unmanaged bool
}

var worldAccessible = access{mode: 0o666}

// configuredAccess returns the access set by NVreg_DeviceFileMode and related parameters, as nvidia-modprobe does.
func (h Host) configuredAccess() access {
	a := worldAccessible
	params, _ := os.ReadFile(h.path(paramsFile))
	for line := range strings.Lines(string(params)) {
		name, text, _ := strings.Cut(line, ":")
		value, err := strconv.Atoi(strings.TrimSpace(text))
		if err != nil {
			continue
		}
		switch name {
		case "DeviceFileUID":
			a.uid = value
		case "DeviceFileGID":
			a.gid = value
		case "DeviceFileMode":
			a.mode = fs.FileMode(value).Perm()
		case "ModifyDeviceFiles":
			a.unmanaged = value != 1
		}
	}
	return a
}

package taskconfig

import (
	"fmt"

	"github.com/gangd/gangd/internal/gang"
)

// ParkMemory is the attribute that lets a lane keep models in host RAM. Only gangd reads it.
const ParkMemory = "park_memory"

// maxParkMiB is 1 PiB, the limit of the runner protocol.
const maxParkMiB = 1 << 30

// parkBytes returns park_memory rounded down to MiB, or 0 if it is omitted or invalid.
func (c Config) parkBytes() (bytes int64, problem string) {
	mib, ok := gang.ParseMiB(c.ParkMemory)
	switch {
	case c.ParkMemory == "":
		return 0, ""
	case !ok:
		return 0, fmt.Sprintf(`%q is not a size such as "512GiB"`, c.ParkMemory)
	case mib < 1 || mib > maxParkMiB:
		return 0, fmt.Sprintf("%q is not between 1MiB and %dTiB; omit the attribute to disable parking", c.ParkMemory, maxParkMiB>>20)
	case c.Protocol == ProtocolNone:
		return 0, `requires protocol = "gangd", because the runner loads and wakes the models`
	}
	return int64(mib) << 20, ""
}

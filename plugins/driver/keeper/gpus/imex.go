package gpus

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/gangd/gangd/internal/node/devfiles"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/process"
)

// sharedChannel is the IMEX channel of all lanes without a dedicated one. The operator or the NVIDIA driver creates it.
const sharedChannel = 0

// imexChannel returns the channel of a lane that was opened for a tenant. A lane gets the tenant's dedicated channel
// only if it runs as the tenant's user, because any other lane may serve another tenant later.
func imexChannel(c lane.Config, tenant string) int {
	if channel, assigned := c.Node.IMEXChannels[tenant]; assigned && c.RunAsTenant {
		return channel
	}
	return sharedChannel
}

// hideOtherChannels removes the channels that the device filter denies from the ranks' view. CUDA chooses
// among the files that it finds, and under the NVIDIA Container Toolkit and Slurm it finds only its own.
func (h Hook) hideOtherChannels(patterns []string) error {
	dir := filepath.Join(h.Root, devfiles.IMEXDir)
	if _, err := os.Stat(dir); err != nil || os.Geteuid() != 0 {
		return nil
	}
	view := process.Isolation{Hide: []string{dir}}
	for _, pattern := range patterns {
		files, _ := filepath.Glob(filepath.Join(h.Root, pattern)) // the driver has checked the patterns
		for _, file := range files {
			if filepath.Dir(file) == dir {
				view.Keep = append(view.Keep, file)
			}
		}
	}
	if err := h.Spawner.Cover(view); err != nil {
		return fmt.Errorf("hide other lanes' IMEX channels: %w", err)
	}
	return nil
}

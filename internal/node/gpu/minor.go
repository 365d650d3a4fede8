package gpu

import (
	"fmt"

	"github.com/NVIDIA/go-nvml/pkg/nvml"
)

// Minor returns the N in a GPU's /dev/nvidiaN, which is not always its index.
func (l *Library) Minor(uuid string) (int, error) {
	device, err := l.deviceOf(uuid)
	if err != nil {
		return 0, err
	}
	minor, ret := device.GetMinorNumber()
	if ret != nvml.SUCCESS {
		l.dropHandle(uuid)
		return 0, fmt.Errorf("reading the minor number of GPU %s: %w", uuid, ret)
	}
	return minor, nil
}

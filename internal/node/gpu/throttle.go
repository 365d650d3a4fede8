package gpu

import (
	"fmt"

	"github.com/NVIDIA/go-nvml/pkg/nvml"
)

// throttles lists the clock reasons that make a GPU slower than its peers at the same work. It omits idleness, and
// the power limit, which every GPU reaches under load.
var throttles = []struct {
	bit  uint64
	name string
}{
	{nvml.ClocksThrottleReasonHwThermalSlowdown, "hardware thermal slowdown"},
	{nvml.ClocksThrottleReasonHwPowerBrakeSlowdown, "power brake slowdown"},
	{nvml.ClocksThrottleReasonSwThermalSlowdown, "software thermal slowdown"},
}

// ThrottleReasons returns the reasons why a GPU's clocks are currently throttled. They help to explain a slow rank,
// and are not faults. The result is empty if the GPU runs normally or the driver does not report reasons.
// ThrottleReasons fails if the GPU is unknown or lost, and has no timeout.
func (l *Library) ThrottleReasons(uuid string) ([]string, error) {
	device, err := l.deviceOf(uuid)
	if err != nil {
		return nil, err
	}
	mask, ret := l.clocksMask(device)
	if ret != nvml.SUCCESS && !isUnsupported(ret) {
		l.dropHandle(uuid)
		return nil, fmt.Errorf("reading the throttle reasons of GPU %s: %w", uuid, ret)
	}
	return throttleNames(mask), nil
}

func (l *Library) clocksMask(device nvml.Device) (uint64, nvml.Return) {
	if l.hasFunction("nvmlDeviceGetCurrentClocksEventReasons") {
		return device.GetCurrentClocksEventReasons()
	}
	return device.GetCurrentClocksThrottleReasons() // the function's name before driver R535
}

func throttleNames(mask uint64) []string {
	var names []string
	for _, t := range throttles {
		if mask&t.bit != 0 {
			names = append(names, t.name)
		}
	}
	// The general slowdown bit accompanies the specific ones, so report it only if it is set alone.
	const special = nvml.ClocksThrottleReasonHwThermalSlowdown | nvml.ClocksThrottleReasonHwPowerBrakeSlowdown
	if mask&nvml.ClocksThrottleReasonHwSlowdown != 0 && mask&special == 0 {
		names = append(names, "hardware slowdown")
	}
	return names
}

package gpu

import (
	"testing"

	"github.com/NVIDIA/go-nvml/pkg/nvml"
)

// oldDriver has only the unversioned fabric query.
type oldDriver struct{ nvml.Interface }

func (d oldDriver) Extensions() nvml.ExtendedInterface { return d }

func (oldDriver) LookupSymbol(symbol string) error {
	if symbol != "nvmlDeviceGetGpuFabricInfo" {
		return nvml.ERROR_FUNCTION_NOT_FOUND
	}
	return nil
}

type unregisteredDevice struct{ nvml.Device }

func (unregisteredDevice) GetGpuFabricInfo() (nvml.GpuFabricInfo, nvml.Return) {
	return nvml.GpuFabricInfo{State: nvml.GPU_FABRIC_STATE_IN_PROGRESS}, nvml.SUCCESS
}

func TestFabric_ReadsStateFromOldDriver(t *testing.T) {
	l := &Library{api: oldDriver{}}
	if got := l.fabric(unregisteredDevice{}); got != FabricWaiting {
		t.Errorf("fabric state %d, want FabricWaiting", got)
	}
}

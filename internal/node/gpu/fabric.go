package gpu

import "github.com/NVIDIA/go-nvml/pkg/nvml"

// Fabric is how a GPU stands with the NVSwitches, from Hopper on. Before, and
// without switches, there is nothing to say.
type Fabric int

const (
	// FabricFine is also that of a GPU without a fabric.
	FabricFine Fabric = iota
	// FabricWaiting is a GPU that the fabric manager has not registered: CUDA
	// does not start on it (error 802).
	FabricWaiting
	FabricRefused
	FabricMisconfigured
	FabricRouteBroken
)

// fabric asks through the newest function that the driver has.
func (l *Library) fabric(device nvml.Device) Fabric {
	switch {
	case l.has("nvmlDeviceGetGpuFabricInfo_v4"):
		if info, ret := device.GetGpuFabricInfo_v4(); ret == nvml.SUCCESS {
			return fabricOf(info.State, info.Status, info.HealthMask)
		}
	case l.has("nvmlDeviceGetGpuFabricInfoV"):
		if info, ret := device.GetGpuFabricInfoV().V2(); ret == nvml.SUCCESS {
			return fabricOf(info.State, info.Status, info.HealthMask)
		}
	case l.has("nvmlDeviceGetGpuFabricInfo"):
		if info, ret := device.GetGpuFabricInfo(); ret == nvml.SUCCESS {
			return fabricOf(info.State, info.Status, 0)
		}
	}
	return FabricFine
}

// fabricOf judges by nvml.h's constants. Each kind of trouble has its bits in
// the mask, where 0 says that the GPU does not tell. Less bandwidth is no fault
// here: whoever runs the fabric may want it so, and lost links are counted.
func fabricOf(state uint8, status, mask uint32) Fabric {
	bits := func(shift, width uint32) uint32 { return mask >> shift & width }
	switch {
	case state == nvml.GPU_FABRIC_STATE_NOT_SUPPORTED:
		return FabricFine
	case state != nvml.GPU_FABRIC_STATE_COMPLETED:
		return FabricWaiting
	case nvml.Return(status) != nvml.SUCCESS:
		return FabricRefused
	case bits(nvml.GPU_FABRIC_HEALTH_MASK_SHIFT_INCORRECT_CONFIGURATION, nvml.GPU_FABRIC_HEALTH_MASK_WIDTH_INCORRECT_CONFIGURATION) >
		nvml.GPU_FABRIC_HEALTH_MASK_INCORRECT_CONFIGURATION_NONE:
		return FabricMisconfigured
	case bits(nvml.GPU_FABRIC_HEALTH_MASK_SHIFT_ROUTE_UNHEALTHY, nvml.GPU_FABRIC_HEALTH_MASK_WIDTH_ROUTE_UNHEALTHY) ==
		nvml.GPU_FABRIC_HEALTH_MASK_ROUTE_UNHEALTHY_TRUE:
		return FabricRouteBroken
	default:
		return FabricFine
	}
}

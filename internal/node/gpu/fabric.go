package gpu

import "github.com/NVIDIA/go-nvml/pkg/nvml"

// Fabric is the state of a GPU's registration with the NVSwitch fabric. It applies only to Hopper and later GPUs that
// have switches.
type Fabric int

const (
	// FabricHealthy also applies to a GPU without a fabric.
	FabricHealthy Fabric = iota
	// FabricWaiting means that the fabric manager has not registered the GPU, so CUDA does not start on it (error 802).
	FabricWaiting
	FabricRefused
	FabricMisconfigured
	FabricRouteBroken
)

// fabric reads the fabric state through the newest function that the driver has.
func (l *Library) fabric(device nvml.Device) Fabric {
	switch {
	case l.hasFunction("nvmlDeviceGetGpuFabricInfo_v4"):
		if info, ret := device.GetGpuFabricInfo_v4(); ret == nvml.SUCCESS {
			return fabricOf(info.State, info.Status, info.HealthMask)
		}
	case l.hasFunction("nvmlDeviceGetGpuFabricInfoV"):
		if info, ret := device.GetGpuFabricInfoV().V2(); ret == nvml.SUCCESS {
			return fabricOf(info.State, info.Status, info.HealthMask)
		}
	case l.hasFunction("nvmlDeviceGetGpuFabricInfo"):
		if info, ret := device.GetGpuFabricInfo(); ret == nvml.SUCCESS {
			return fabricOf(info.State, info.Status, 0)
		}
	}
	return FabricHealthy
}

// fabricOf interprets the fabric info using nvml.h's constants. Each kind of problem has a bit field in the mask, in
// which 0 means that the GPU does not report it.
//
// Degraded bandwidth does not count as a fault. The fabric's operator may intend it, and lost links are detected separately.
func fabricOf(state uint8, status, mask uint32) Fabric {
	bits := func(shift, width uint32) uint32 { return mask >> shift & width }
	switch {
	case state == nvml.GPU_FABRIC_STATE_NOT_SUPPORTED:
		return FabricHealthy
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
		return FabricHealthy
	}
}

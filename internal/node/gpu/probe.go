package gpu

import (
	"encoding/binary"
	"fmt"

	"github.com/NVIDIA/go-nvml/pkg/nvml"
)

// RecoveryAction is the action that the driver requests to repair a GPU. It has NVML's values (nvmlDeviceGpuRecoveryAction_t).
type RecoveryAction int

const (
	// ActionUnknown is not an NVML value. It means that the driver is too old to report the action.
	ActionUnknown RecoveryAction = -1

	ActionNone          = RecoveryAction(nvml.GPU_RECOVERY_ACTION_NONE)
	ActionReset         = RecoveryAction(nvml.GPU_RECOVERY_ACTION_GPU_RESET)
	ActionReboot        = RecoveryAction(nvml.GPU_RECOVERY_ACTION_NODE_REBOOT)
	ActionDrainP2P      = RecoveryAction(nvml.GPU_RECOVERY_ACTION_DRAIN_P2P)
	ActionDrainAndReset = RecoveryAction(nvml.GPU_RECOVERY_ACTION_DRAIN_AND_RESET)
	ActionRecoverIMEX   = RecoveryAction(nvml.GPU_RECOVERY_ACTION_RECOVER_IMEX_DOMAIN)
	ActionBusReset      = RecoveryAction(nvml.GPU_RECOVERY_ACTION_BUS_RESET)
	ActionSystemReboot  = RecoveryAction(nvml.GPU_RECOVERY_ACTION_SYSTEM_REBOOT)
)

var actionNames = map[RecoveryAction]string{
	ActionUnknown:       "unread",
	ActionNone:          "none",
	ActionReset:         "reset",
	ActionReboot:        "reboot",
	ActionDrainP2P:      "drain_p2p",
	ActionDrainAndReset: "drain_and_reset",
	ActionRecoverIMEX:   "recover_imex",
	ActionBusReset:      "bus_reset",
	ActionSystemReboot:  "system_reboot",
}

func (a RecoveryAction) String() string {
	if name, ok := actionNames[a]; ok {
		return name
	}
	return fmt.Sprintf("action_%d", int(a))
}

// Unknown stands for a number that the driver does not report, because the GPU lacks the feature or the driver is too
// old. It never makes a GPU unhealthy.
const Unknown = -1

// Probe is the result of querying NVML for a GPU's health.
type Probe struct {
	// Err is set if the GPU did not respond.
	Err error
	// Action is the recovery action that the driver requests.
	Action RecoveryAction
	// RemapPending means that a memory row was remapped, which takes effect at the next reset. RemapFailed means that
	// no spare row was left.
	RemapPending, RemapFailed bool
	// MIG is true if the GPU is split into MIG instances.
	MIG bool
	// MemoryErrors counts the uncorrectable ECC errors since the driver was loaded. LinkRecoveries counts how often
	// an NVLink had to be reestablished.
	MemoryErrors, LinkRecoveries int64
	// NVLinks is the number of links that are up.
	NVLinks int
	Fabric  Fabric
}

// Probe queries a GPU's health.
func (l *Library) Probe(uuid string) Probe {
	h, _, err := l.findResponsive(uuid)
	if err != nil {
		return Probe{Err: err, Action: ActionUnknown}
	}
	device := h.device
	p := Probe{
		MemoryErrors: memoryErrors(device, nvml.MEMORY_ERROR_TYPE_UNCORRECTED),
		NVLinks:      h.countActiveLinks(),
		Fabric:       l.fabric(device),
	}
	p.Action, p.LinkRecoveries = healthFields(device)
	_, p.RemapPending, p.RemapFailed = l.remappedRows(device)
	if l.hasFunction("nvmlDeviceGetMigMode") {
		mode, _, ret := device.GetMigMode()
		p.MIG = ret == nvml.SUCCESS && mode == nvml.DEVICE_MIG_ENABLE
	}
	return p
}

// healthFields returns the recovery action and the number of link recoveries. NVML has no dedicated functions for
// them, so they are read as fields, in one call.
func healthFields(device nvml.Device) (RecoveryAction, int64) {
	values := []nvml.FieldValue{
		{FieldId: nvml.FI_DEV_GET_GPU_RECOVERY_ACTION},
		{FieldId: nvml.FI_DEV_NVLINK_RECOVERY_ERROR_COUNT_TOTAL},
	}
	// Blackwell and later GPUs have a counter per link.
	for link := range nvml.NVLINK_MAX_LINKS {
		values = append(values, nvml.FieldValue{FieldId: nvml.FI_DEV_NVLINK_COUNT_LINK_RECOVERY_EVENTS, ScopeId: uint32(link)})
	}
	if ret := device.GetFieldValues(values); ret != nvml.SUCCESS {
		return ActionUnknown, Unknown
	}
	action := ActionUnknown
	if number, ok := fieldNumber(values[0]); ok {
		action = RecoveryAction(number)
	}
	recoveries := int64(Unknown)
	for _, value := range values[1:] {
		if number, ok := fieldNumber(value); ok {
			recoveries = max(recoveries, 0) + number
		}
	}
	return action, recoveries
}

// fieldNumber returns a field's value, or false if the driver or the GPU does not have the field.
func fieldNumber(v nvml.FieldValue) (int64, bool) {
	if nvml.Return(v.NvmlReturn) != nvml.SUCCESS {
		return 0, false
	}
	switch nvml.ValueType(v.ValueType) {
	case nvml.VALUE_TYPE_UNSIGNED_LONG, nvml.VALUE_TYPE_UNSIGNED_LONG_LONG, nvml.VALUE_TYPE_SIGNED_LONG_LONG:
		return int64(binary.NativeEndian.Uint64(v.Value[:8])), true
	default:
		return int64(binary.NativeEndian.Uint32(v.Value[:4])), true
	}
}

// memoryErrors counts ECC errors since the driver was loaded.
func memoryErrors(device nvml.Device, kind nvml.MemoryErrorType) int64 {
	count, ret := device.GetTotalEccErrors(kind, nvml.VOLATILE_ECC)
	if ret != nvml.SUCCESS {
		return Unknown
	}
	return int64(count)
}

// remappedRows returns the number of remapped memory rows, and whether a remapping is pending or has failed.
func (l *Library) remappedRows(device nvml.Device) (rows int, pending, failed bool) {
	if !l.hasFunction("nvmlDeviceGetRemappedRows") {
		return Unknown, false, false
	}
	correctable, uncorrectable, pending, failed, ret := device.GetRemappedRows()
	if ret != nvml.SUCCESS {
		return Unknown, false, false
	}
	return correctable + uncorrectable, pending, failed
}

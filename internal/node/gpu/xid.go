package gpu

import "fmt"

// Class is the response that an XID error requires, based on the immediate action in NVIDIA's XID catalog (as of October 2025).
type Class int

const (
	// ClassUnknown is for codes for which that version of the catalog lists no action.
	ClassUnknown Class = iota
	// ClassApplication is a fault of the process on the GPU, which stays usable.
	ClassApplication
	// ClassObserve is logged, but has no effect on the GPU's health.
	ClassObserve
	// ClassSecondary is a consequence of another error, which determines the response.
	ClassSecondary
	// ClassReset makes the GPU unusable until it is reset.
	ClassReset
	// ClassWorkflow makes the GPU unusable until an operator has investigated.
	ClassWorkflow
	// ClassLink is an NVLink error that an operator must investigate. It also makes the GPUs on the other ends of the
	// links unusable.
	ClassLink
	// ClassReboot makes the whole node unusable until it is rebooted.
	ClassReboot
	// ClassRecoveryAction means that the driver's requested recovery action has changed, and must be read again.
	ClassRecoveryAction
)

func (c Class) String() string {
	switch c {
	case ClassApplication:
		return "application fault"
	case ClassObserve:
		return "observe"
	case ClassSecondary:
		return "secondary"
	case ClassReset:
		return "reset GPU"
	case ClassWorkflow:
		return "workflow"
	case ClassLink:
		return "workflow of the link"
	case ClassReboot:
		return "reboot host"
	case ClassRecoveryAction:
		return "recovery action changed"
	default:
		return "unknown"
	}
}

const (
	xidDoubleBitECC   = 48
	xidRowRemapped    = 63
	xidOffTheBus      = 79
	xidContainedECC   = 94
	xidRecoveryAction = 154
)

// ClassOf returns the class of an XID code.
func ClassOf(xid uint64) Class {
	switch xid {
	case 8, 11, 13, 25, 31, 32, 39, 40, 41, 60, 68, 69, 70, 71, 72, 75, 76, 77, 80, 82, 83, 84, 85, 86, 88, 89, xidContainedECC,
		96, 97, 98, 99, 100, 101, 102, 103, 104, 105, 126, 127, 128, 129, 130, 131, 132, 133, 134, 135, 139:
		return ClassApplication
	case 37, 38, 43, 44, xidRowRemapped, 66, 67, 92, 93, 106, 107, 121, 137, 141, 152, 153, 157, 160, 161:
		return ClassObserve
	case 45:
		return ClassSecondary
	case 46, 62, 64, 95, 109, 110, 119, 120, 136, 140, 143, 155, 156, 158:
		return ClassReset
	case xidDoubleBitECC:
		return ClassWorkflow
	case 74, 144, 145, 146, 147, 148, 149, 150:
		return ClassLink
	case xidOffTheBus:
		return ClassReboot
	case xidRecoveryAction:
		return ClassRecoveryAction
	default:
		return ClassUnknown
	}
}

// isAmbiguous reports whether an XID may be either harmless or fatal. The severity
// of an NVLink 5 error is in a subcode that NVML events do not carry.
func isAmbiguous(xid uint64) bool {
	return ClassOf(xid) == ClassUnknown || xid >= 144 && xid <= 150
}

// xidMeanings describes the XIDs that operators see most often.
var xidMeanings = map[uint64]string{
	46:  "GPU stopped processing",
	48:  "double-bit ECC error",
	62:  "internal micro-controller halt",
	64:  "row remapping could not be recorded",
	74:  "NVLink error",
	79:  "GPU has fallen off the bus",
	95:  "uncontained memory error",
	109: "context switch timeout",
	119: "GSP RPC timeout",
	120: "GSP error",
	140: "unrecovered ECC error",
	143: "GPU initialization failed",
	144: "NVLink 5 error", 145: "NVLink 5 error", 146: "NVLink 5 error", 147: "NVLink 5 error",
	148: "NVLink 5 error", 149: "NVLink 5 error", 150: "NVLink 5 error",
	154: "recovery action changed",
}

// xidName formats an XID, such as "XID 119 (GSP RPC timeout)".
func xidName(xid uint64) string {
	if meaning, ok := xidMeanings[xid]; ok {
		return fmt.Sprintf("XID %d (%s)", xid, meaning)
	}
	return fmt.Sprintf("XID %d", xid)
}

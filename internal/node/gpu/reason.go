package gpu

import "fmt"

// resetInstructions tells the operator how to reset a GPU. The driver refuses a reset while any process has the GPU
// open, including the device plugin.
func resetInstructions(g GPU) string {
	return fmt.Sprintf("drain the node, stop its Nomad client and run `nvidia-smi --gpu-reset -i %s`", g.PCIBusID)
}

func faultOf(g GPU, r Record) fault {
	name := xidName(r.XID)
	switch r.Class {
	case ClassReboot:
		return nodeFault(g, fmt.Sprintf("GPU %d reported %s", g.Index, name))
	case ClassLink:
		return fault{
			scope: scopeIsland,
			ownReason: fmt.Sprintf("GPU %d reported %s: check its links with `nvidia-smi nvlink -s` and the fabric manager's log, then %s.",
				g.Index, name, resetInstructions(g)),
			peerReason: fmt.Sprintf("GPU %d on the same NVLink island reported %s; this GPU returns to service when that one recovers.", g.Index, name),
		}
	case ClassWorkflow:
		return fault{ownReason: fmt.Sprintf("GPU %d reported %s: follow NVIDIA's workflow for it (run the field diagnostics if it recurs), then %s.",
			g.Index, name, resetInstructions(g))}
	case ClassReset:
		return fault{ownReason: fmt.Sprintf("GPU %d reported %s: %s.", g.Index, name, resetInstructions(g))}
	default:
		// An unknown code may be harmless or fatal. Taking the GPU out of service until probes clear it costs seconds
		// of one GPU's time, whereas a broken GPU left in service fails one gang after another.
		return fault{ownReason: fmt.Sprintf("GPU %d reported %s, which is not a known error: look it up in NVIDIA's XID catalogue; the GPU returns to service when NVML reports it healthy.",
			g.Index, name)}
	}
}

func nodeFault(g GPU, what string) fault {
	return fault{
		scope:      scopeNode,
		ownReason:  what + ": reboot the node.",
		peerReason: what + ", which makes all GPUs of the node unusable: reboot the node.",
	}
}

func faultOfProbeError(g GPU, err error) fault {
	return fault{ownReason: fmt.Sprintf("GPU %d is not responding: %v. Check nvidia-smi and the kernel log for XID errors; %s, and reboot the node if that does not help.",
		g.Index, err, resetInstructions(g))}
}

// faultOfTimeout returns the fault for a probe that timed out. A timeout does not imply that running work has failed:
// the driver's locks cover all GPUs, so NVML can stall while they compute. The leader decides based on the gang's
// progress.
func faultOfTimeout(g GPU, err error) fault {
	return fault{ownReason: fmt.Sprintf("GPU %d is not responding: %v. It returns to service when NVML answers; if this lasts, check the kernel log for XID errors, then %s.",
		g.Index, err, resetInstructions(g))}
}

func faultOfUnknownAction(g GPU) fault {
	return fault{ownReason: fmt.Sprintf("GPU %d reported %s, but the driver does not report the new action: see `nvidia-smi -q -i %s`.",
		g.Index, xidName(xidRecoveryAction), g.PCIBusID)}
}

// faultOfAction returns the fault for a recovery action that the driver requests.
func faultOfAction(g GPU, action RecoveryAction) fault {
	requests := func(what string) string { return fmt.Sprintf("GPU %d: the driver requests %s", g.Index, what) }
	switch action {
	case ActionReboot, ActionSystemReboot:
		return nodeFault(g, requests("a reboot (recovery action "+action.String()+")"))
	case ActionReset, ActionDrainAndReset, ActionBusReset:
		return fault{nonFatal: action == ActionDrainAndReset, ownReason: requests("a reset (recovery action "+action.String()+")") + ": " + resetInstructions(g) + "."}
	case ActionDrainP2P:
		return fault{ownReason: requests("a drain of its peer-to-peer traffic (recovery action drain_p2p)") + ": stop the processes on its peer GPUs."}
	case ActionRecoverIMEX:
		return fault{ownReason: requests("a recovery of its IMEX domain (recovery action recover_imex)") + ": restart nvidia-imex on the domain's nodes."}
	default:
		return fault{ownReason: requests("recovery action "+action.String()) + ", which gangd does not recognize: see `nvidia-smi -q -i " + g.PCIBusID + "`."}
	}
}

// faultOfPendingRemap takes a GPU out of service although it still works. The driver keeps programs off the faulty
// row, but does not replace the row until a reset.
func faultOfPendingRemap(g GPU) fault {
	return fault{nonFatal: true, ownReason: fmt.Sprintf("GPU %d has a pending memory row remapping that requires a reset: %s.", g.Index, resetInstructions(g))}
}

// faultOfFailedRemap includes no remedy, because Health.reason appends replacementAdvice.
func faultOfFailedRemap(g GPU) fault {
	return fault{nonFatal: true, ownReason: fmt.Sprintf("GPU %d failed to remap a faulty memory row.", g.Index)}
}

func faultOfMemoryErrors(g GPU, count int64) fault {
	return fault{ownReason: fmt.Sprintf("GPU %d has new uncorrectable ECC errors, %d since the driver was loaded: it returns to service when they stop; run the field diagnostics if they recur.",
		g.Index, count)}
}

func faultOfLostLinks(g GPU, up int) fault {
	return fault{nonFatal: true, ownReason: fmt.Sprintf("GPU %d has %d of its %d NVLinks up: check `nvidia-smi nvlink -s -i %s` and the fabric manager's log, then %s; replace the board if that does not help.",
		g.Index, up, g.NVLinks, g.PCIBusID, resetInstructions(g))}
}

func faultOfLinkRecoveries(g GPU, count int64) fault {
	return fault{nonFatal: true, ownReason: fmt.Sprintf("GPU %d has a flapping NVLink, recovered %d times since the driver was loaded: it returns to service when the links are stable; see `nvidia-smi nvlink -e -i %s` if this recurs.",
		g.Index, count, g.PCIBusID)}
}

func faultOfMIG(g GPU) fault {
	return fault{nonFatal: true, ownReason: fmt.Sprintf("GPU %d is split into MIG instances, but only whole GPUs are supported: stop its processes and run `nvidia-smi -i %s -mig 0`.",
		g.Index, g.PCIBusID)}
}

func faultOfFabric(g GPU, f Fabric) fault {
	switch f {
	case FabricWaiting:
		return fault{ownReason: fmt.Sprintf("GPU %d is not registered with the NVLink fabric, so CUDA cannot start: check that nvidia-fabricmanager is running, and read its log.", g.Index)}
	case FabricRefused:
		return fault{ownReason: fmt.Sprintf("GPU %d could not be registered with the NVLink fabric: see the log of nvidia-fabricmanager, then %s.", g.Index, resetInstructions(g))}
	case FabricMisconfigured:
		return fault{ownReason: fmt.Sprintf("GPU %d is misconfigured for its NVLink fabric: see `nvidia-smi -q -i %s`, under Fabric, and the log of nvidia-fabricmanager.", g.Index, g.PCIBusID)}
	default:
		return fault{ownReason: fmt.Sprintf("GPU %d has a broken route through the NVLink fabric: see the log of nvidia-fabricmanager, then %s.", g.Index, resetInstructions(g))}
	}
}

func replacementAdvice(g GPU) string {
	return fmt.Sprintf(" NVML reports no spare memory rows on GPU %d: replace the board.", g.Index)
}

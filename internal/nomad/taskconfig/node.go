package taskconfig

import "strings"

// Names that the agent and the node plugins share.
const (
	// PrivateNetworkAttribute is "true", or else the reason why the node cannot provide a private network.
	PrivateNetworkAttribute = "driver.gang.private_network"
	// SharedAttribute marks a device group that both lanes and ordinary jobs use. Such a
	// group describes each GPU in attributes named UUID.ATTRIBUTE.
	SharedAttribute = "gangd_shared"
	// PinnedVariable lists the UUIDs that a lane must get from a shared group.
	PinnedVariable = "GANGD_PINNED_GPUS"
	// MetaDiskMiB is the meta key of a lane's ephemeral_disk size, which Nomad does not pass to drivers.
	MetaDiskMiB = "gangd_disk_mib"
	// WrongGPUs is part of the driver's error if Nomad assigned GPUs other than the pinned ones. Nomad passes on only
	// the error's text.
	WrongGPUs = "wrong GPUs assigned"
)

// PCIVariable returns the name of the variable in which the device plugin passes a GPU's PCI address to the driver.
func PCIVariable(uuid string) string { return "GANGD_PCI_" + strings.ReplaceAll(uuid, "-", "_") }

// MetaSingleUse is set in the job of a lane that must close after a gang with overrides.
const MetaSingleUse = "gangd_single_use"

package gang

import (
	"maps"
	"regexp"
	"slices"
)

// PortPrefix starts the name of the variable that holds the number of one of a gang's ports.
const PortPrefix = "GANGD_PORT_"

// MaxPorts limits Overrides.Ports.
const MaxPorts = 16

const (
	minPort = 1024 // lower ones are privileged
	maxPort = 65535
)

var portLabel = regexp.MustCompile(`^\w{1,32}$`)

func (o *Overrides) validatePorts(f *fieldErrors) {
	if len(o.Ports) > MaxPorts {
		f.addInvalid(OverridePorts, "%d ports exceed the limit of %d", len(o.Ports), MaxPorts)
		return
	}
	labels := make(map[int]string)
	for _, label := range slices.Sorted(maps.Keys(o.Ports)) {
		switch port := o.Ports[label]; {
		case !portLabel.MatchString(label):
			f.addInvalid(OverridePorts, "label %q must have 1 to 32 letters, digits and underscores", label)
		case port == 0:
		case port < minPort || port > maxPort:
			f.addInvalid(OverridePorts, "%s is %d, but must be between %d and %d, or 0 for any free port", label, port, minPort, maxPort)
		case labels[port] != "":
			f.addInvalid(OverridePorts, "%s and %s both have port %d", labels[port], label, port)
		default:
			labels[port] = label
		}
	}
}

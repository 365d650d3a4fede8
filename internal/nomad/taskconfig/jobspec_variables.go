package taskconfig

import (
	"regexp"

	"github.com/gangd/gangd/internal/gang"
)

// NodeVariables maps node properties to the lane's environment variables that hold them. These are the properties
// that a translated job (a Nomad job that gangd runs as a gang) may refer to.
var NodeVariables = map[string]string{
	"attr.unique.hostname":           "GANGD_NODE_HOSTNAME",
	"attr.unique.network.ip-address": "GANGD_NODE_ADDRESS",
	"node.datacenter":                "GANGD_NODE_DATACENTER",
	"node.region":                    "GANGD_NODE_REGION",
	"node.unique.id":                 "GANGD_NODE_ID",
	"node.unique.name":               "GANGD_NODE_NAME",
}

// laneVariable matches the variables of a lane that a translated job may refer to. It leaves out those
// that can hold credentials, such as NOMAD_TOKEN.
var (
	laneVariable = regexp.MustCompile(`^(GANGD_NODE_(HOSTNAME|ADDRESS|DATACENTER|REGION|ID|NAME)|NOMAD_(` +
		`(ALLOC|TASK|SECRETS)_DIR|ALLOC_(ID|INDEX|NAME)|SHORT_ALLOC_ID|CPU_(LIMIT|CORES)|MEMORY_(MAX_)?LIMIT|DC|REGION|NAMESPACE))$`)
	portVariable = regexp.MustCompile(`^NOMAD_(?:HOST_|ALLOC_)?(?:PORT|IP|ADDR)_(\w+)$`)
)

func isJobspecVariable(name string) bool {
	return laneVariable.MatchString(name) || portVariable.MatchString(name) || IsDeviceVariable(name)
}

// IsDeviceVariable reports whether a variable lists a member's GPUs.
func IsDeviceVariable(name string) bool {
	return name == "NVIDIA_VISIBLE_DEVICES" || name == "CUDA_VISIBLE_DEVICES"
}

// PortLabel returns the port that a variable such as NOMAD_PORT_http describes.
func PortLabel(name string) (label string, ok bool) {
	if match := portVariable.FindStringSubmatch(name); match != nil {
		return match[1], true
	}
	return "", false
}

// JobspecReference returns a placeholder that ExpandRunVariables replaces with a variable or node property of a
// translated job. It returns false if name is not one of the values that only the node knows.
func JobspecReference(name string) (string, bool) {
	if variable, isProperty := NodeVariables[name]; isProperty {
		name = variable
	}
	if !isRunVariable(name) && !isJobspecVariable(name) {
		return "", false
	}
	return "${gangd." + name + "}", true
}

// HasDeferred reports whether text refers to a value that only a node knows.
func HasDeferred(text string) bool {
	return deferredPattern.MatchString(text) || inheritedPattern.MatchString(text)
}

var inheritedPattern = regexp.MustCompile(`\$\{gangd\.node\.(\w+)(:-)?\}`)

// InheritedReference returns a placeholder that ExpandInherited replaces with a variable of the node's environment.
// If the variable is unset, the placeholder expands to "" if emptyIfUnset is true, as in Nomad's template blocks.
// Otherwise it expands to ${NAME}, as in Nomad's env blocks.
func InheritedReference(name string, emptyIfUnset bool) string {
	if emptyIfUnset {
		name += ":-"
	}
	return "${gangd.node." + name + "}"
}

// ExpandInherited replaces the references to the node's environment in text.
func ExpandInherited(text string, env map[string]string) string {
	return inheritedPattern.ReplaceAllStringFunc(text, func(match string) string {
		parts := inheritedPattern.FindStringSubmatch(match)
		if value, set := env[parts[1]]; !gang.IsReservedEnv(parts[1]) && (set || parts[2] != "") {
			return value
		}
		return "${" + parts[1] + "}"
	})
}

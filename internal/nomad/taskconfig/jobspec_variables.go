package taskconfig

import "regexp"

// NodeVariables maps the node properties that a translated job may refer to, to variables of its lanes.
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
	return laneVariable.MatchString(name) || portVariable.MatchString(name)
}

// PortLabel returns the port that a variable such as NOMAD_PORT_http describes.
func PortLabel(name string) (label string, ok bool) {
	if match := portVariable.FindStringSubmatch(name); match != nil {
		return match[1], true
	}
	return "", false
}

// JobspecReference returns the text that ExpandRunVariables replaces by a variable or node property
// of a translated job, if only the node knows its value.
func JobspecReference(name string) (string, bool) {
	if variable, isProperty := NodeVariables[name]; isProperty {
		name = variable
	}
	if !isRunVariable(name) && !isJobspecVariable(name) {
		return "", false
	}
	return "${gangd." + name + "}", true
}

// HasDeferred reports whether ExpandRunVariables has anything to replace in text.
func HasDeferred(text string) bool { return deferred.MatchString(text) }

package client

// Description tells a gang or an array from others of the same name. Unlike Spec, it is included in lists.
type Description struct {
	Command string            `json:"command,omitempty" jsonschema:"The command, unless it is the template's"`
	Args    []string          `json:"args,omitempty" jsonschema:"The arguments, unless they are the template's. Beyond 1 KiB, ... replaces their middle; spec has all"`
	Labels  map[string]string `json:"labels,omitempty" jsonschema:"Labels for filtering"`
	Source  *Source           `json:"source,omitempty" jsonschema:"Git revision of the project, according to the client"`
}

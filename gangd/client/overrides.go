package client

// RegistryAuth holds the credentials for a gang's image. They are never stored or returned.
type RegistryAuth struct {
	Username string `json:"username"`
	Password string `json:"password"`
}

// Constraint restricts a gang's nodes, like a constraint block of a Nomad job.
type Constraint struct {
	Attribute string `json:"attribute" jsonschema:"A node variable, such as ${meta.rack}"`
	Operator  string `json:"operator,omitempty" jsonschema:"One of Nomad's operators. Default: ="`
	Value     string `json:"value,omitempty"`
}

// Volume mounts one of Nomad's host volumes.
type Volume struct {
	Source      string `json:"source" jsonschema:"Name of the host volume"`
	Destination string `json:"destination"`
	ReadOnly    bool   `json:"read_only,omitempty"`
}

package gang

import (
	"maps"
	"slices"
)

// torchrunVariables are the variables with which a keeper describes a rank as torchrun would. NODE_RANK is included
// for PyTorch Lightning.
var torchrunVariables = []string{
	"RANK", "WORLD_SIZE", "LOCAL_RANK", "LOCAL_WORLD_SIZE", "GROUP_RANK", "GROUP_WORLD_SIZE", "NODE_RANK",
	"ROLE_NAME", "ROLE_RANK", "ROLE_WORLD_SIZE", "MASTER_ADDR", "MASTER_PORT",
	"TORCHELASTIC_RUN_ID", "TORCHELASTIC_RESTART_COUNT", "TORCHELASTIC_MAX_RESTARTS", "TORCHELASTIC_USE_AGENT_STORE",
}

// IsTorchrunVariable reports whether a variable is one of torchrun's. The Env of a gang with protocol "none" can
// replace these, or remove one with an empty value.
func IsTorchrunVariable(name string) bool { return slices.Contains(torchrunVariables, name) }

// TorchrunEnviron returns the part of Environ that replaces or removes torchrun's variables.
func (o *Overrides) TorchrunEnviron() []string {
	var list []string
	for _, name := range slices.Sorted(maps.Keys(o.Env)) {
		if IsTorchrunVariable(name) {
			list = append(list, name+"="+o.Env[name])
		}
	}
	return list
}

// ValidateForRunner returns an error if the overrides cannot apply to a program with the runner protocol. Such a
// program starts before its run, and learns its rank from variables that Env must not set.
func (o *Overrides) ValidateForRunner() error {
	if o == nil {
		return nil
	}
	if o.Setup != "" {
		return RefuseField(FieldSetup, `requires a template with protocol = "none"; install the runner's packages in an image`)
	}
	for _, name := range slices.Sorted(maps.Keys(o.Env)) {
		if IsTorchrunVariable(name) && IsReservedEnv(name) {
			return RefuseField(OverrideEnv, `%s is reserved for gangd, unless the template has protocol = "none"`, name)
		}
	}
	return nil
}

package task

import (
	"strings"

	"github.com/gangd/gangd/internal/config/removed"
	"github.com/gangd/gangd/internal/nomad/plugin/schema"
	"github.com/gangd/gangd/plugins/settings"
)

// removedSchema declares the removed settings to Nomad. A Nomad client does not start if its plugin's
// block has an undeclared setting, or if SetConfig fails, and the node would then lose its running gangs.
// The driver therefore ignores their values, and reports an error in its log and to `gangd doctor`.
func removedSchema() []settings.Setting {
	var declared []settings.Setting
	for _, s := range removed.In(removed.Driver) {
		declared = append(declared, settings.Setting{Name: s.Name, Type: schema.String})
	}
	return declared
}

// removedSettingsError returns the errors for the removed settings that the block has, or "".
func (c nodeConfig) removedSettingsError() string {
	values := map[string]string{"lane_namespace": c.RemovedLaneNamespace, "partial_output_max_mib": c.RemovedMaxMiB}
	var messages []string
	for _, s := range removed.In(removed.Driver) {
		if values[s.Name] != "" {
			messages = append(messages, s.Message())
		}
	}
	return strings.Join(messages, " ")
}

// Package removed lists the settings that the previous release accepted and this one does not, with their replacements.
//
// The previous release must accept each replacement, so that operators can edit their files before they upgrade.
package removed

import "fmt"

// Setting is a removed attribute or block.
type Setting struct {
	// Parent is the path of the enclosing block without labels, such as "videos.model". It is empty at the top level.
	Parent string
	Name   string
	// Block is true for a block without labels, and false for an attribute.
	Block bool
	// Instead tells the operator what to write, in whole sentences.
	Instead string
}

// Driver is the Parent of the settings of the driver plugin. All others are in an agent's configuration or in a scenario.
const Driver = "gangd-driver"

// DriverAttribute is the node attribute in which the driver reports the messages of its removed settings.
const DriverAttribute = "driver.gang.removed_settings"

// release is the version of gangd that removed the settings.
const release = "0.6"

const noEffect = "Delete it: it had no effect."

var settings = []Setting{
	{Name: "images", Block: true, Instead: noEffect},
	{Parent: "limits", Name: "node_timeout",
		Instead: "Set lost_after in a tier block for each tier instead, including the built-in ones, to at least 5s."},
	{Parent: "tenant", Name: "private_storage", Instead: noEffect},
	{Parent: "tenant_defaults", Name: "private_storage", Instead: noEffect},
	{Parent: "tier", Name: "restart_unfenced",
		Instead: `Delete it. If it was false, and the tier sets no lost_writer_wait, write lost_writer_wait = "1h" instead.`},
	{Parent: "videos", Name: "webhooks", Block: true,
		Instead: "Move its attributes to the top-level webhooks block, outside the videos block."},
	{Parent: Driver, Name: "lane_namespace",
		Instead: "Delete it from the plugin's config block, and restart the Nomad client. The driver uses the leader's nomad.namespace."},
	{Parent: Driver, Name: "partial_output_max_mib",
		Instead: "Delete it from the plugin's config block, and restart the Nomad client. A node now uploads all that a program wrote."},
}

// In returns the settings that were removed from a block.
func In(parent string) []Setting {
	var found []Setting
	for _, s := range settings {
		if s.Parent == parent {
			found = append(found, s)
		}
	}
	return found
}

// Message returns the error message for a configuration that still has the setting.
func (s Setting) Message() string {
	path := s.Name
	if s.Parent != "" {
		path = s.Parent + "." + s.Name
	}
	return fmt.Sprintf("%s was removed in gangd %s. %s", path, release, s.Instead)
}

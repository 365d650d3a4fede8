package nomad

import (
	"maps"
	"strings"

	"github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/internal/nomad/feasibility"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
)

// pinsByID accepts the nodes whose Nomad version applies a ${device.ids} constraint to single devices
// (hashicorp/nomad#18141). Checking the node is enough, because servers are never older than their clients.
var pinsByID = feasibility.Requirements{Constraints: []feasibility.Constraint{
	{Attribute: "${attr.nomad.version}", Operator: "semver", Value: ">= 1.6.2"},
}}.Compile()

// isShared reports whether a device group with these attributes serves both lanes and ordinary jobs.
func isShared(group map[string]DeviceAttribute) bool {
	_, shared := group[taskconfig.SharedAttribute]
	return shared
}

// attributesOf returns the attributes of one GPU of a group.
func attributesOf(group map[string]DeviceAttribute, uuid string) map[string]DeviceAttribute {
	if !isShared(group) {
		return group
	}
	attributes := make(map[string]DeviceAttribute)
	for key, v := range group {
		key = strings.TrimPrefix(key, uuid+".")
		if !strings.Contains(key, ".") {
			attributes[key] = v
		}
	}
	return attributes
}

// trackShared records which nodes have a shared device group, because lanes on those nodes are pinned differently.
func (c *Client) trackShared(event Event) {
	switch e := event.(type) {
	case Resync:
		for _, n := range e.Nodes {
			c.trackShared(NodeChanged{n})
		}
	case NodeChanged:
		if len(e.Devices) > 0 && isShared(e.Devices[0].Attributes) {
			c.sharedNodes.Store(e.ID, true)
		} else {
			c.sharedNodes.Delete(e.ID)
		}
	case NodeGone:
		c.sharedNodes.Delete(e.ID)
	}
}

// pinShared requests exact GPUs of a shared group. If another job has just taken one of
// them, Nomad may assign fewer instead of blocking, so the driver checks what it got.
func pinShared(task *api.Task, uuids []string) {
	list := strings.Join(uuids, ",")
	task.Resources.Devices = []*api.RequestedDevice{{
		Name: "nvidia/gpu", Count: new(uint64(len(uuids))),
		Constraints: []*api.Constraint{
			api.NewConstraint("${device.attr."+taskconfig.SharedAttribute+"}", "is_set", ""),
			api.NewConstraint("${device.ids}", "set_contains_any", list),
		},
	}}
	env := make(map[string]string)
	maps.Copy(env, task.Env)
	env[taskconfig.PinnedVariable] = list
	task.Env = env
}

package taskconfig

import (
	"maps"
	"slices"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/attrs"
)

// HandleMarker is the config attribute that marks a task as a handle, a Nomad job that represents a gang. A task
// without it is a lane.
const HandleMarker = "gpus"

// HandleAttributes lists the attributes of a gang file that are not in Attributes. A handle may set them in its
// config block. The driver accepts and ignores them. The leader reads them from the job, and rejects those that
// cannot work.
var HandleAttributes = slices.DeleteFunc(slices.Sorted(maps.Keys(attrs.ByName())), func(name string) bool {
	return name == gang.FieldJobspec || slices.ContainsFunc(Attributes, func(a Attribute) bool { return a.Name == name })
})

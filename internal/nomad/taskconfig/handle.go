package taskconfig

import (
	"maps"
	"slices"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/attrs"
)

// HandleMarker is the attribute that makes a task a handle, and not a lane.
const HandleMarker = "gpus"

// HandleAttributes are those of a gang file that are not among Attributes. The driver only lets them pass:
// the leader reads them from the job, and refuses those that cannot work.
var HandleAttributes = slices.DeleteFunc(slices.Sorted(maps.Keys(attrs.ByName())), func(name string) bool {
	return name == gang.FieldJobspec || slices.ContainsFunc(Attributes, func(a Attribute) bool { return a.Name == name })
})

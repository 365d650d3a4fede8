package taskconfig

import (
	"maps"
	"slices"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/attrs"
)

// HandleMarker is the attribute that makes a task a handle, and not a lane.
const HandleMarker = "gpus"

// HandleAttributes lists the attributes of a gang file that are not in Attributes. The driver accepts and ignores
// them. The leader reads them from the job, and rejects those that cannot work.
var HandleAttributes = slices.DeleteFunc(slices.Sorted(maps.Keys(attrs.ByName())), func(name string) bool {
	return name == gang.FieldJobspec || slices.ContainsFunc(Attributes, func(a Attribute) bool { return a.Name == name })
})

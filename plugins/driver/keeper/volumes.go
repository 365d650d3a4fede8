package keeper

import (
	"cmp"
	"path"
	"slices"

	"github.com/gangd/gangd/internal/gang"
)

// volumeMounts returns the arguments with which Apptainer shows a gang's volumes at their
// destinations, parents first. These mounts exist only in the container.
func volumeMounts(volumes []gang.Volume) (args []string) {
	byDestination := func(a, b gang.Volume) int { return cmp.Compare(path.Clean(a.Destination), path.Clean(b.Destination)) }
	for _, v := range slices.SortedFunc(slices.Values(volumes), byDestination) {
		if v.NeedsContainer() {
			args = append(args, bindMountAt(gang.VolumePath(v.Source), path.Clean(v.Destination), v.ReadOnly)...)
		}
	}
	return args
}

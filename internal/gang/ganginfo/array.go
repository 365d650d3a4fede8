package ganginfo

import (
	"slices"

	"github.com/gangd/gangd/internal/gang"
)

// ArrayState summarizes the elements of an array. It is terminal once all of them are.
func ArrayState(elements []Status) gang.State {
	for _, state := range []gang.State{gang.Running, gang.Queued, gang.Failed, gang.Cancelled} {
		if slices.ContainsFunc(elements, func(g Status) bool { return g.State == state || g.State.Placed() }) {
			return state
		}
	}
	return gang.Succeeded
}

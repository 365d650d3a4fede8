package api

import (
	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

func elementView(e gang.ArrayElement) client.ArrayElement {
	return client.ArrayElement{ID: string(e.ID), Index: e.Index, Size: e.Size, MaxParallel: e.MaxParallel}
}

// arrayView converts an array's elements to the array's API type. It needs at least one element.
func arrayView(elements []ganginfo.Status) client.Array {
	array := elements[0].Array
	out := client.Array{
		ID: string(array.ID), State: client.State(ganginfo.ArrayState(elements)), Size: array.Size, MaxParallel: array.MaxParallel, Counts: make(map[string]int),
		Description: descriptionView(elements[0]),
	}
	for _, g := range elements {
		g.Owner = g.Spec.Owner()
		g.Spec = nil
		g.Attempts = nil
		out.Gangs = append(out.Gangs, GangView(g))
		out.Counts[string(g.State)]++
	}
	return out
}

package view

import (
	"fmt"
	"testing"

	"github.com/gangd/gangd/gangd/client"
)

func TestArrayOutputNote(t *testing.T) {
	var a client.Array
	for i, warning := range []string{"", "skipped a", "skipped b", "skipped c"} {
		a.Gangs = append(a.Gangs, client.Gang{ID: fmt.Sprint("sweep-", i), Array: &client.ArrayElement{Index: i}, Outputs: []client.Output{{Warning: warning}}})
	}
	if got, want := ArrayOutputNote(a), "sweep-1: member 0: skipped a; see also the status of index 2-3"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

package ganginfo

import (
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

func TestArrayState(t *testing.T) {
	for want, states := range map[gang.State][2]gang.State{
		gang.Running: {gang.Queued, gang.Stopping}, gang.Queued: {gang.Failed, gang.Queued}, gang.Failed: {gang.Cancelled, gang.Failed}, gang.Cancelled: {gang.Succeeded, gang.Cancelled}, gang.Succeeded: {gang.Succeeded, gang.Succeeded},
	} {
		if got := ArrayState([]Status{{Record: gang.Record{State: states[0]}}, {Record: gang.Record{State: states[1]}}}); got != want {
			t.Errorf("%v: got %s, want %s", states, got, want)
		}
	}
}

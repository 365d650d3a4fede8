package agent

import (
	"slices"
	"testing"

	"github.com/gangd/gangd/internal/agent/doctor"
	"github.com/gangd/gangd/internal/agent/handover"
)

func TestSuccessorOutages(t *testing.T) {
	for name, c := range map[string]struct {
		other doctor.ConfigStatus
		want  []handover.Outages
	}{
		"healthy":           {doctor.ConfigStatus{Version: "2", StoreID: "A"}, []handover.Outages{{}}},
		"without the store": {doctor.ConfigStatus{Version: "2", StoreID: "A", StoreError: "hung"}, []handover.Outages{{BlobStore: true}}},
		"without Nomad":     {doctor.ConfigStatus{Version: "2", StoreID: "A", NomadUnreachable: true}, []handover.Outages{{Nomad: true}}},
		"another store":     {doctor.ConfigStatus{Version: "2", StoreID: "B"}, nil},
		"another version":   {doctor.ConfigStatus{Version: "1", StoreID: "A"}, nil},
	} {
		if got := successorOutages([]doctor.ConfigStatus{c.other}, "2", "A"); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

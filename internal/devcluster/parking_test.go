package devcluster

import "testing"

func TestOptions_RejectAnInvalidParkingBudget(t *testing.T) {
	for _, mib := range []int{-1, maxParkMiB + 1} {
		requireMentions(t, Options{Nodes: 1, Ports: Ports{DefaultBasePort}, ParkMiB: mib}.Validate(), "-park-mib")
	}
}

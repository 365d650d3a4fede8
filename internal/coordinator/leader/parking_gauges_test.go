package leader

import (
	"fmt"
	"testing"

	"github.com/gangd/gangd/gangd/client"
)

func TestParkedLanesByLabel_IsBounded(t *testing.T) {
	models := []client.ModelParking{{Model: "wan@aaaa", ParkedLanes: 2}, {Model: "wan@bbbb", ParkedLanes: 3}}
	for i := range maxParkedLabels + 9 {
		models = append(models, client.ModelParking{Model: fmt.Sprint("m", i), ParkedLanes: 1})
	}
	if got := parkedLanesByLabel(models); len(got) != maxParkedLabels+1 || got["wan"] != 5 || got[otherParked] != 10 {
		t.Errorf("got %v", got)
	}
}

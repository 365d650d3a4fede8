package inspect

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/terminal"
)

// Pending gangs are listed by queue position, even if one has been moved ahead.
func TestSortQueue_OrdersPendingGangsByPosition(t *testing.T) {
	var all []client.Gang
	for id, place := range map[string]int{"b": 3, "c": 1, "a": 2} {
		all = append(all, client.Gang{ID: id, State: client.Queued, Position: place})
	}
	all = append(all, client.Gang{ID: "runs", State: client.Running}, client.Gang{ID: "over", State: client.Failed})
	sortQueue(all)
	var order []string
	for _, g := range all {
		order = append(order, g.ID)
	}
	if got := strings.Join(order, " "); got != "runs c a b over" {
		t.Errorf("got the order %s, want runs c a b over", got)
	}
}

func TestStatus_ShowsPinnedVersions(t *testing.T) {
	var g client.Gang
	g.Spec = &client.Spec{Pins: []client.Pin{{Name: "wan", Digest: "0123456789abcdef"}}}
	if facts := summaryFields(&terminal.Terminal{Now: time.Now}, g); !slices.Contains(facts, [2]string{"Versions", "wan@0123456789ab"}) {
		t.Errorf("the summary %q lacks the pinned version", facts)
	}
}

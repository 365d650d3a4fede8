package view

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/terminal"
)

// maxParkedNames is the most models that the parking summary lists.
const maxParkedNames = 8

// ShowParkingSummary prints the cluster's parked models. It prints nothing if no lane can switch models, or if the
// token may not see them.
func ShowParkingSummary(ctx context.Context, t *terminal.Terminal, c *client.Client) {
	if shares, err := c.Shares(ctx); err == nil && shares.Parking != nil {
		t.Section("Parking", parkingSummaryText(*shares.Parking))
	}
}

func parkingSummaryText(s client.ParkingSummary) string {
	parked := slices.DeleteFunc(slices.Clone(s.Models), func(m client.ModelParking) bool { return m.ParkedLanes == 0 })
	slices.SortStableFunc(parked, func(a, b client.ModelParking) int { return b.ParkedLanes - a.ParkedLanes })
	var names []string
	for _, m := range parked[:min(len(parked), maxParkedNames)] {
		names = append(names, fmt.Sprintf("%s (%s)", m.Model, display.Count(m.ParkedLanes, "lane")))
	}
	if more := len(parked) - len(names); more > 0 {
		names = append(names, fmt.Sprintf("and %d more", more))
	}
	return display.KeyValues([][2]string{
		{"Host RAM", fmt.Sprintf("%s in %s", budgetText(s.UsedBytes, s.BudgetBytes), display.Count(s.Lanes, "lane"))},
		{"Parked", strings.Join(names, ", ")},
	})
}

func budgetText(used, budget int64) string {
	return display.Bytes(used) + " of " + display.Bytes(budget)
}

// ParkingTable shows the active and parked models of lanes. It returns "" if there are no lanes.
func ParkingTable(lanes []client.LaneParking) string {
	if len(lanes) == 0 {
		return ""
	}
	rows := [][]string{{"Lane", "GPUs", "Host RAM", "Active", "Parked"}}
	for _, l := range lanes {
		var parked []string
		for _, m := range l.Parked {
			size := display.Bytes(m.Bytes)
			if m.Loading {
				size = "loading"
			}
			parked = append(parked, fmt.Sprintf("%s (%s)", m.Model, size))
		}
		rows = append(rows, []string{ShortLane(l.Lane), display.Ranges(l.GPUs), budgetText(l.UsedBytes, l.BudgetBytes), activeModelText(l), strings.Join(parked, ", ")})
	}
	return display.Table(rows)
}

func activeModelText(l client.LaneParking) string {
	switch {
	case l.Switching:
		return l.Active + " (switching)"
	case l.UsedBytes == 0:
		return l.Active + " (exceeds park_memory)"
	}
	return l.Active
}

// ParkingOfGang selects the lanes that a placed gang holds, in the order of its members.
func ParkingOfGang(g client.Gang, nodes []client.NodeStatus) (lanes []client.LaneParking) {
	if !g.State.Placed() {
		return nil
	}
	byID := make(map[string]client.LaneParking)
	for _, n := range nodes {
		for _, l := range n.Parking {
			byID[l.Lane] = l
		}
	}
	for _, m := range g.Lanes {
		if l, canPark := byID[m.Lane]; canPark {
			lanes = append(lanes, l)
		}
	}
	return lanes
}

// modelLocationText lists where a model is available, starting with the place from which it is ready soonest.
func modelLocationText(l *client.ModelLocation) string {
	if l == nil {
		return ""
	}
	var places []string
	add := func(where string, n int, noun string) {
		if n > 0 {
			places = append(places, where+" "+display.Count(n, noun))
		}
	}
	add("on the GPUs of", l.ActiveLanes, "lane")
	add("parked in", l.ParkedLanes, "lane")
	nowhere := "in no lane"
	if l.DiskNodes != nil {
		add("on disk on", *l.DiskNodes, "node")
		nowhere = "remote: no node has its files"
	}
	if len(places) == 0 {
		places = []string{nowhere}
	}
	durationText := func(ms int64) string {
		if ms == 0 {
			return ""
		}
		return display.Duration(time.Duration(ms) * time.Millisecond)
	}
	return display.KeyValues([][2]string{
		{"Name", l.Model}, {"Location", strings.Join(places, ", ")}, {"Wake time", durationText(l.WakeMillis)}, {"Load time", durationText(l.LoadMillis)},
	})
}

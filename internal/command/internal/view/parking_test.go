package view

import (
	"fmt"
	"strings"
	"testing"

	"github.com/gangd/gangd/gangd/client"
)

func TestParkingTable_ShowsTheLanesThatAGangHolds(t *testing.T) {
	nodes := []client.NodeStatus{{Parking: []client.LaneParking{{Lane: "another"}, {
		Lane: "mine", GPUs: []int{0, 1}, Active: "wan", UsedBytes: 96 << 30, BudgetBytes: 512 << 30,
		Parked: []client.ParkedModel{{Model: "ltx", Bytes: 20 << 30}, {Model: "mochi", Bytes: 1 << 30, Loading: true}},
	}}}}
	g := client.Gang{State: client.Running, Lanes: []client.MemberStatus{{Lane: "mine"}, {Lane: "plain"}}}
	want := "Lane  GPUs  Host RAM               Active  Parked\n" +
		"mine  0-1   96.0 GiB of 512.0 GiB  wan     ltx (20.0 GiB), mochi (loading)"
	if got := ParkingTable(ParkingOfGang(g, nodes)); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
	g.State = client.Succeeded
	if got := ParkingTable(ParkingOfGang(g, nodes)); got != "" {
		t.Errorf("a finished gang shows\n%s", got)
	}
}

func TestParkingSummaryText_NamesTheMostParkedModels(t *testing.T) {
	s := client.ParkingSummary{Lanes: 20}
	for i := range maxParkedNames + 3 {
		s.Models = append(s.Models, client.ModelParking{Model: fmt.Sprint("m", i), ParkedLanes: i})
	}
	if got := parkingSummaryText(s); !strings.Contains(got, "= m10 (10 lanes), m9") || !strings.HasSuffix(got, "m3 (3 lanes), and 2 more") {
		t.Errorf("got\n%s", got)
	}
}

func TestModelLocationText_States(t *testing.T) {
	for want, l := range map[string]client.ModelLocation{
		"on the GPUs of 1 lane, parked in 2 lanes, on disk on 3 nodes": {ActiveLanes: 1, ParkedLanes: 2, DiskNodes: new(3)},
		"remote":         {DiskNodes: new(0)},
		"in no lane":     {LoadMillis: 40_000},
		"Wake time = 3":  {ParkedLanes: 1, WakeMillis: 3000},
		"Load time = 40": {LoadMillis: 40_000},
	} {
		if got := modelLocationText(&l); !strings.Contains(got, want) {
			t.Errorf("got\n%s\nwant %q", got, want)
		}
	}
}

func TestActiveModelText_ExplainsWhyTheModelIsNotInRAM(t *testing.T) {
	for want, lane := range map[string]client.LaneParking{
		"wan (switching)":           {Active: "wan", Switching: true},
		"wan (exceeds park_memory)": {Active: "wan"},
	} {
		if got := activeModelText(lane); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

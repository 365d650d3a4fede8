package leader

import (
	"strings"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// nextPage lists the next page of gangs, and returns the last digit of each ID. It advances the cursor in want.
func nextPage(c *coordinator.Core, want *ganginfo.Selection) (digits string) {
	for _, g := range c.View().List(*want).Gangs {
		digits += strings.TrimPrefix(string(g.ID), "sim-0000000")
		want.After = new(want.Order.Cursor(&g.Record, g.Position))
	}
	return digits
}

func TestList_PagesCoverTheSelection(t *testing.T) {
	c := queuedCore(t, 9)
	c.Step(simStart, msg.CancelRequest{ID: "sim-00000001"}, msg.CancelRequest{ID: "sim-00000003"},
		msg.ReorderRequest{ID: "sim-00000007"}, msg.HoldRequest{ID: "sim-00000008", Held: true})
	for _, test := range []struct {
		ganginfo.Selection
		want string
	}{
		{ganginfo.Selection{}, "024567831"},
		{ganginfo.Selection{Order: ganginfo.QueueOrder}, "072456831"},
		{ganginfo.Selection{Order: ganginfo.NewestFirst}, "876543210"},
		{ganginfo.Selection{Order: ganginfo.OldestFirst, Name: "sim", Tier: "production", Template: "ddim", Until: 1}, "012345678"},
		{ganginfo.Selection{Code: client.WaitHeld}, "8"},
		{ganginfo.Selection{Name: "si"}, ""},
		{ganginfo.Selection{Model: "wan"}, ""},
		{ganginfo.Selection{Array: "sim-00000000"}, ""},
		{ganginfo.Selection{Since: 1}, ""},
	} {
		for test.Limit = 1; test.Limit <= 10; test.Limit++ {
			got := ""
			selection := test.Selection
			for range 10 {
				got += nextPage(c, &selection)
			}
			if got != test.want {
				t.Errorf("%+v: got %s", test, got)
			}
		}
	}
}

func TestList_PagingSkipsNothingWhenTheQueueAdvances(t *testing.T) {
	c := queuedCore(t, 9)
	want := ganginfo.Selection{Order: ganginfo.QueueOrder, Limit: 4}
	got := nextPage(c, &want)
	c.Step(simStart, msg.CancelRequest{ID: "sim-00000001"})
	got += nextPage(c, &want)
	if got != "01234567" {
		t.Errorf("got %s", got)
	}
}

package link

import (
	"context"
	"slices"
	"testing"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// The expected values are what the keeper and the agent of release 0.5 read. TestRelease in e2e runs the real ones.

func TestRelease05_CompatibilityFieldsAreSet(t *testing.T) {
	a := startAgent(t, "", asLeader(gang.Fence{Index: 1}))
	keeper := Keeper{Lane: "lane", Allocation: "alloc"}
	hello := func() *linkpb.Admit { return &linkpb.Admit{Lane: "lane", Allocation: "alloc", Resets: true} }
	orders := make(chan *linkpb.KeeperOrder, 100)
	runInBackground(t, func(ctx context.Context) error {
		return RunKeeper(ctx, clientConfigFor(a.address), hello, NewQueue(10), orders)
	})
	announced := await[KeeperReported](t, a.recorder, 1)[0].Report.GetAdmit().GetCapabilities()
	if len(announced) != 25 || !slices.Contains(announced, "autonomy") || !slices.Contains(announced, "reset") {
		t.Errorf("the keeper announces %v, want the 25 capabilities of 0.5", announced)
	}

	a.Send(keeper, &linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Admitted{Admitted: new(linkpb.Admitted)}})
	a.Send(keeper, &linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Save{Save: &linkpb.Save{Barrier: true}}})
	var admitted *linkpb.Admitted
	var save *linkpb.Save
	for save == nil {
		order := <-orders
		if order.GetAdmitted() != nil {
			admitted = order.GetAdmitted()
		}
		save = order.GetSave()
	}
	if !admitted.GetAutonomous() || !admitted.GetAllowsPause() || !save.GetNumbered() {
		t.Errorf("the keeper got %v and %v", admitted, save)
	}
}

func TestRelease05_ResetIsACapability(t *testing.T) {
	for _, capabilities := range [][]string{{"exec"}, {"exec", "reset"}} {
		admit := &linkpb.Admit{Capabilities: capabilities}
		readRelease05(admit)
		if want := len(capabilities) == 2; admit.Resets != want {
			t.Errorf("%v: resets is %t", capabilities, admit.Resets)
		}
	}
}

package link

import (
	"context"
	"errors"
	"testing"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
)

func TestOpenExec_RequiresCapability(t *testing.T) {
	a := startAgent(t, "", leads(gang.Fence{Index: 1}))
	keeper := Keeper{Lane: "lane", Allocation: "alloc"}
	if _, _, err := a.OpenExec(t.Context(), keeper, "g", 1, 0); !errors.Is(err, ErrKeeperUnreachable) {
		t.Errorf("without a keeper: %v", err)
	}
	hello := func() *linkpb.Admit { return &linkpb.Admit{Lane: "lane", Allocation: "alloc"} }
	background(t, func(ctx context.Context) error {
		return RunKeeper(ctx, clientOf(a.address), hello, NewQueue(10), make(chan *linkpb.KeeperOrder, 100))
	})
	await[KeeperReported](t, a.recorder, 1)
	if _, _, err := a.OpenExec(t.Context(), keeper, "g", 1, 0); !errors.Is(err, ErrNoExec) {
		t.Errorf("with an older keeper: %v", err)
	}
}

// A keeper of 0.4 would ignore the port, and wait for a command.
func TestOpenExec_PortRequiresItsOwnCapability(t *testing.T) {
	a := startAgent(t, "", leads(gang.Fence{Index: 1}))
	hello := func() *linkpb.Admit {
		return &linkpb.Admit{Lane: "lane", Allocation: "alloc", Capabilities: []string{string(gang.CapabilityExec)}}
	}
	background(t, func(ctx context.Context) error {
		return RunKeeper(ctx, clientOf(a.address), hello, NewQueue(10), make(chan *linkpb.KeeperOrder, 100))
	})
	await[KeeperReported](t, a.recorder, 1)
	if _, _, err := a.OpenExec(t.Context(), Keeper{Lane: "lane", Allocation: "alloc"}, "g", 1, 6006); !errors.Is(err, ErrNoExec) {
		t.Errorf("got %v", err)
	}
}

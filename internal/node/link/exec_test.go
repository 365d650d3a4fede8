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
	if _, _, err := a.OpenExec(t.Context(), keeper, "g", 1); !errors.Is(err, ErrKeeperUnreachable) {
		t.Errorf("without a keeper: %v", err)
	}
	hello := func() *linkpb.Admit { return &linkpb.Admit{Lane: "lane", Allocation: "alloc"} }
	background(t, func(ctx context.Context) error {
		return RunKeeper(ctx, clientOf(a.address), hello, NewQueue(10), make(chan *linkpb.KeeperOrder, 100))
	})
	await[KeeperReported](t, a.recorder, 1)
	if _, _, err := a.OpenExec(t.Context(), keeper, "g", 1); !errors.Is(err, ErrNoExec) {
		t.Errorf("with an older keeper: %v", err)
	}
}

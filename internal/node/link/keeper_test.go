package link

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/node/link/linkpb"
)

func TestRunKeeper_LastReportsNeedALeader(t *testing.T) {
	follower := startAgent(t, "", func(*Server) {})
	reports := NewQueue(8)
	reports.Close()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var streams atomic.Int32
	hello := func() *linkpb.Admit {
		if streams.Add(1) == 2 {
			cancel()
		}
		return &linkpb.Admit{Lane: "l", Allocation: "a", State: linkpb.LaneState_LANE_STATE_CLOSING}
	}
	cfg := ClientConfig{Resolver: Static([]string{follower.address}), Log: hclog.NewNullLogger()}
	if err := RunKeeper(ctx, cfg, hello, reports, make(chan *linkpb.KeeperOrder, 64)); !errors.Is(err, context.Canceled) {
		t.Errorf("the keeper stopped after reporting to a follower: %v", err)
	}
}

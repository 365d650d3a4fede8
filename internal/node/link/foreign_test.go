package link

import (
	"context"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
)

func TestKeeper_ForeignGetsNoTerm(t *testing.T) {
	a := startAgent(t, "", func(s *Server) {
		asLeader(gang.Fence{Epoch: 1, Index: 5})(s)
		s.guard.Foreign = func(context.Context, gang.LaneID) bool { return true }
	})
	stream, err := dial(t, a.address).Keeper(testContext(t))
	if err != nil {
		t.Fatal(err)
	}
	k := &keeper{t, stream}
	k.sendReport(admitOf("theirs", linkpb.LaneState_LANE_STATE_BUSY))
	if _, err := k.Recv(); status.Code(err) != codes.FailedPrecondition {
		t.Errorf("the stream ended with %v, want FailedPrecondition", err)
	}
	if events, _ := a.all(); len(events) > 0 {
		t.Errorf("events = %v, want none", events)
	}
}

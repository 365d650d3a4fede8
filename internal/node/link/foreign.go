package link

import (
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// turnAway ends the stream of another installation's keeper, which then tries other agents. It
// is told no term, which it would adopt, and its lease is renewed, so that it survives the search.
func turnAway(stream linkpb.Link_KeeperServer, admit *linkpb.Admit) error {
	if admit.State > linkpb.LaneState_LANE_STATE_NEW {
		lease := &linkpb.Lease{LeaseMillis: uint32(Lease.Milliseconds())}
		if err := stream.Send(&linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Lease{Lease: lease}}); err != nil {
			return err
		}
	}
	return status.Errorf(codes.FailedPrecondition, "lane %s belongs to another gangd installation", admit.Lane)
}

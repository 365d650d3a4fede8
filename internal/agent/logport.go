package agent

import (
	"context"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link"
)

// logPort notifies keepers that their logs are being read.
type logPort struct{ server *link.Server }

// Follow implements api.LiveLogs.
func (p logPort) Follow(ctx context.Context, members []client.MemberStatus) {
	keepers := make([]link.Keeper, len(members))
	for i, m := range members {
		keepers[i] = link.Keeper{Lane: gang.LaneID(m.Lane), Allocation: m.Allocation}
	}
	p.server.FollowLogs(ctx, keepers)
}

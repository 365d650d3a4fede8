package task

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/gangd/gangd/internal/mailbox"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/plugins/driver/spot"
)

// notices has the newest notice that the node will be taken away.
type notices struct {
	changed chan struct{}

	mu     sync.Mutex
	newest spot.Notice
}

// watchNotices listens for notices where the configuration says from whom.
func (d *Driver) watchNotices(ctx context.Context, c nodeConfig) *notices {
	n := &notices{changed: d.changed}
	if c.Spot == "" {
		return n
	}
	source, err := spot.Parse(c.Spot)
	if err != nil { // it was checked when it was set
		d.log.Error("termination notice polling is disabled", "error", err)
		return n
	}
	go spot.Watch(ctx, source, d.log, n.put)
	return n
}

func (n *notices) put(newest spot.Notice) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.newest = newest
	mailbox.Notify(n.changed)
}

// present is the notice as gangd is told of it now; nil for none.
func (n *notices) present(now time.Time) *linkpb.SpotNotice {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.newest.GoneAt.IsZero() {
		return nil
	}
	return &linkpb.SpotNotice{
		LeftMillis: uint64(max(0, n.newest.GoneAt.Sub(now).Milliseconds())), Reason: strings.ToValidUTF8(n.newest.Reason, "?"),
	}
}

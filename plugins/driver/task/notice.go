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

// notices holds the node's latest termination notice.
type notices struct {
	changed chan struct{}

	mu     sync.Mutex
	newest spot.Notice
}

// watchNotices starts polling for termination notices, if the configuration names a source.
func (d *Driver) watchNotices(ctx context.Context, c nodeConfig) *notices {
	n := &notices{changed: d.changed}
	if c.Spot == "" {
		return n
	}
	source, err := spot.Parse(c.Spot)
	if err != nil { // decodeNodeConfig has already validated it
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

// current returns the notice to send to gangd now, or nil if there is none.
func (n *notices) current(now time.Time) *linkpb.SpotNotice {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.newest.GoneAt.IsZero() {
		return nil
	}
	return &linkpb.SpotNotice{
		LeftMillis: uint64(max(0, n.newest.GoneAt.Sub(now).Milliseconds())), Reason: strings.ToValidUTF8(n.newest.Reason, "?"),
	}
}

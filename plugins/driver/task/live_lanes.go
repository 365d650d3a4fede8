package task

import (
	"context"
	"errors"
	"io/fs"
	"time"

	"github.com/gangd/gangd/internal/mailbox"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/retry"
	"github.com/gangd/gangd/plugins/driver/lane"
)

// helloInterval is how often the node resends its list of live lanes. If neither a lane's keeper nor Nomad has
// reported that lane's end, the leader withholds its GPUs for up to this long.
const helloInterval = 20 * time.Second

// liveLanes lists the lanes that may have processes. It returns nil if it cannot be sure, because the leader reuses
// the GPUs of all lanes that are not listed.
func liveLanes(stateDir string) *linkpb.LiveLanes {
	dirs, err := lane.List(stateDir)
	if err != nil {
		return nil
	}
	live := new(linkpb.LiveLanes)
	for _, dir := range dirs {
		cfg, err := dir.Config()
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil
		}
		if k, err := dir.Keeper(); err == nil && !k.Alive() {
			if pids, err := k.Group.PIDs(); err == nil && len(pids) == 0 {
				continue
			}
		}
		live.Lanes = append(live.Lanes, cfg.Lane)
	}
	return live
}

// repeatHello keeps the leader's list of live lanes current, until ctx ends.
func (d *Driver) repeatHello(ctx context.Context) {
	for retry.Sleep(ctx, helloInterval) == nil {
		mailbox.Notify(d.changed)
	}
}

// reportExit sends the leader a lane's recorded exit, before Nomad can report that its allocation has ended. A keeper
// replies just before its process exits, and until then its lane counts as live.
func (d *Driver) reportExit(ctx context.Context, t *task) {
	ctx, cancel := context.WithTimeout(ctx, lingerTimeout)
	defer cancel()
	for t.keeper.Alive() && retry.Sleep(ctx, exitPoll) == nil {
	}
	mailbox.Notify(d.changed)
}

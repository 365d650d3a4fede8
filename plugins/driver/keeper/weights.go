package keeper

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/fleet/weights/cache"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/retry"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
)

const discardPoll = time.Second

// pinLeases hold a lane's versions in the node's cache until the keeper exits.
type pinLeases map[gang.PinKind]*cache.Lease

// acquirePins runs before any rank starts.
func (r *ranks) acquirePins(run *linkpb.Run) error {
	leases := make(pinLeases)
	for _, pin := range run.GetPins() {
		lease, err := cache.Acquire(r.cfg.Node.WeightsDir, pin.GetDigest())
		if err != nil {
			return unusablePin(gang.PinKind(pin.GetKind()), pin.GetDigest(), err)
		}
		leases[gang.PinKind(pin.GetKind())] = lease
		if err := r.spawner.MountReadOnly(lease.Dir); err != nil {
			r.log.Warn("only file permissions protect the cached files from the runner", "error", err)
		}
	}
	r.pins.Store(&leases)
	return nil
}

func unusablePin(kind gang.PinKind, digest string, err error) error {
	return fmt.Errorf("%s %.12s: %w: %v", kind, digest, machine.ErrPinUnusable, err)
}

// checkPins applies a check to each of the lane's leases.
func (r *ranks) checkPins(check func(*cache.Lease) error) error {
	leases := r.pins.Load()
	if leases == nil {
		return nil
	}
	for _, kind := range slices.Sorted(maps.Keys(*leases)) {
		if err := check((*leases)[kind]); err != nil {
			return unusablePin(kind, (*leases)[kind].Digest, err)
		}
	}
	return nil
}

// watchPins posts PinDiscarded once, unless ctx ends first.
func (r *ranks) watchPins(ctx context.Context) {
	for retry.Sleep(ctx, discardPoll) == nil {
		if r.postDiscard() {
			return
		}
	}
}

// postDiscard reports whether it has posted PinDiscarded. It precedes every event that ends a run,
// so that a missing file is not blamed on the gang, and no result comes from damaged weights.
func (r *ranks) postDiscard() bool {
	r.postDamagedModels((*cache.Lease).CheckDiscards)
	err := r.checkPins((*cache.Lease).CheckDiscards)
	if err != nil {
		r.post(machine.PinDiscarded{Err: err})
	}
	return err != nil
}

func (r *ranks) pinLease(kind gang.PinKind) *cache.Lease {
	if leases := r.pins.Load(); leases != nil {
		return (*leases)[kind]
	}
	return nil
}

// pinDir returns the directory of a pinned version, or "" if the lane has none of that kind.
func (r *ranks) pinDir(kind gang.PinKind) string {
	if lease := r.pinLease(kind); lease != nil {
		return lease.Dir
	}
	return ""
}

// releasePin ends a lease before the keeper exits.
func (r *ranks) releasePin(kind gang.PinKind) {
	if held := r.pins.Load(); held != nil && (*held)[kind] != nil {
		rest := maps.Clone(*held)
		delete(rest, kind)
		r.pins.Store(&rest)
		(*held)[kind].Close()
	}
}

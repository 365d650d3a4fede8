// Package models holds a lane's leases on cached weights and images, and the memory of its parked models.
package models

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/fleet/weights/cache"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/retry"
	"github.com/gangd/gangd/plugins/driver/keeper/launch"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/process"
)

// discardPollInterval is how often the keeper checks whether the cache has discarded a leased version as damaged.
const discardPollInterval = time.Second

// Pins is the launch.Hook that leases the lane's versions in the node's cache until the keeper exits.
type Pins struct {
	Spawner *process.Spawner
	Post    func(machine.Event)

	leases table[gang.PinKind, *cache.Lease]
}

func (p *Pins) PrepareLane(ctx context.Context, a machine.Prepare, d *launch.LaneDraft) error {
	for _, pin := range a.For.GetPins() {
		kind := gang.PinKind(pin.GetKind())
		if !a.AfterReset {
			lease, err := cache.Acquire(d.Lane.Node.WeightsDir, pin.GetDigest())
			if err != nil {
				return unusablePin(kind, pin.GetDigest(), err)
			}
			p.leases.put(kind, lease)
		}
		mountReadOnly(p.Spawner, p.dir(kind), d.Log)
	}
	if len(a.For.GetPins()) > 0 && !a.AfterReset {
		go p.watch(ctx)
	}
	d.ModelDir = p.dir(gang.PinModel)
	d.ImageFiles = p.leases.snapshot()[gang.PinImage]
	return nil
}

func (p *Pins) PrepareRun(_ context.Context, d *launch.RunDraft) error {
	d.ModelDir = p.dir(gang.PinModel) // a lane that parks has released this lease
	return p.check((*cache.Lease).CheckDiscards)
}

// FileCheck is the launch.Hook that checks the pinned files before new processes read them.
type FileCheck struct {
	launch.RunOnly
	Pins *Pins
}

func (h FileCheck) PrepareRun(_ context.Context, d *launch.RunDraft) error {
	if d.Lane.Resident() {
		return nil
	}
	return h.Pins.check((*cache.Lease).CheckFiles)
}

func mountReadOnly(spawner *process.Spawner, dir string, log hclog.Logger) {
	if err := spawner.MountReadOnly(dir); err != nil {
		log.Warn("only file permissions protect the cached files from the runner", "error", err)
	}
}

func unusablePin(kind gang.PinKind, digest string, err error) error {
	return fmt.Errorf("%s %.12s: %w: %v", kind, digest, machine.ErrPinUnusable, err)
}

// check applies a check to each lease.
func (p *Pins) check(check func(*cache.Lease) error) error {
	leases := p.leases.snapshot()
	for _, kind := range slices.Sorted(maps.Keys(leases)) {
		if err := check(leases[kind]); err != nil {
			return unusablePin(kind, leases[kind].Digest, err)
		}
	}
	return nil
}

// watch posts PinDiscarded once, unless ctx ends first.
func (p *Pins) watch(ctx context.Context) {
	for retry.Sleep(ctx, discardPollInterval) == nil {
		if p.postDiscard() {
			return
		}
	}
}

func (p *Pins) postDiscard() (posted bool) {
	err := p.check((*cache.Lease).CheckDiscards)
	if err != nil {
		p.Post(machine.PinDiscarded{Err: err})
	}
	return err != nil
}

// dir returns the directory of a pinned version, or "" if the lane has none of that kind.
func (p *Pins) dir(kind gang.PinKind) string {
	if lease := p.leases.snapshot()[kind]; lease != nil {
		return lease.Dir
	}
	return ""
}

// table is a map for concurrent use. Readers get a copy, so they hold no lock during I/O.
type table[K comparable, V any] struct {
	mu      sync.Mutex
	entries map[K]V
}

func (t *table[K, V]) snapshot() map[K]V {
	t.mu.Lock()
	defer t.mu.Unlock()
	return maps.Clone(t.entries)
}

func (t *table[K, V]) put(key K, value V) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.entries == nil {
		t.entries = make(map[K]V)
	}
	t.entries[key] = value
}

func (t *table[K, V]) take(key K) (V, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	value, found := t.entries[key]
	delete(t.entries, key)
	return value, found
}

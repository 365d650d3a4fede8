package models

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/fleet/weights/cache"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/internal/retry"
	"github.com/gangd/gangd/plugins/driver/cgroup"
	"github.com/gangd/gangd/plugins/driver/keeper/launch"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/process"
)

const (
	// Launchers that start containers need these two directories to mount them.
	envParkingDir  = "GANGD_PARKING_DIR"
	envVersionsDir = "GANGD_VERSIONS_DIR"

	// fileCheckInterval is how often every file of the open models is checked for modification.
	fileCheckInterval = 5 * time.Second
)

// Parking is the launch.Hook that holds the resources of a lane's models. The machine decides which models the lane has.
type Parking struct {
	Lane    lane.Config
	Pins    *Pins
	Spawner *process.Spawner
	Group   cgroup.Group
	Post    func(machine.Event)
	Warn    func(string)
	Log     hclog.Logger

	// dir is nil unless the runner was offered parking.
	dir atomic.Pointer[parkingDir]
	// current is the model that the lane was opened for, or the one that it woke last.
	current    atomic.Pointer[runner.Model]
	accepted   atomic.Bool
	memory     memoryWatch
	openModels table[int, openModel]
}

type openModel struct {
	model runner.Model
	lease *cache.Lease // nil unless the model is in the registry
}

// PrepareLane sets up parking. It never fails, because a lane that cannot offer parking still serves its first model.
func (p *Parking) PrepareLane(_ context.Context, a machine.Prepare, d *launch.LaneDraft) error {
	d.OnCleanup(func() { p.closeModels(d.LaneDir) })
	p.current.Store(&runner.Model{Name: gang.ModelName(a.For.GetModel())})
	if budget := int64(a.For.GetParkBytes()); a.Parking {
		if dir, err := p.makeParkingDir(d.LaneDir, budget); err != nil {
			p.Warn(fmt.Sprintf("This lane cannot park models: %v", err))
		} else {
			// The reserve comes out of the runner's part of the limit, so that the whole budget stays usable.
			p.memory.reserveBytes = max((p.Lane.MemoryBytes-budget)/8, minMemoryReserve)
			p.dir.Store(dir)
			d.ParkingDir = dir.rankPath
			d.VersionsDir = dir.versionsDir
		}
	}
	d.ModelEnv = p.Env()
	return nil
}

func (p *Parking) PrepareRun(_ context.Context, d *launch.RunDraft) error {
	p.postDamagedModels((*cache.Lease).CheckDiscards)
	d.ModelEnv = p.Env()
	return nil
}

// Accepted reports whether the runner has accepted the offer to park models.
func (p *Parking) Accepted() bool { return p.accepted.Load() }

// Env returns the variables that describe the current model.
func (p *Parking) Env() map[string]string {
	var model runner.Model
	if current := p.current.Load(); current != nil {
		model = *current
	}
	if lease := p.Pins.leases.snapshot()[gang.PinModel]; lease != nil {
		model.Dir = lease.Dir
		model.Version = lease.Digest
	}
	env := map[string]string{runner.EnvModel: model.Name, runner.EnvModelDir: model.Dir, runner.EnvModelVersion: model.Version}
	if dir := p.dir.Load(); dir != nil {
		env[runner.EnvParking] = "1"
		env[envParkingDir] = dir.rankPath
		env[envVersionsDir] = dir.versionsDir
	}
	maps.DeleteFunc(env, func(_, value string) bool { return value == "" })
	return env
}

// Perform performs the parking actions, and ignores all others. For a Broadcast, the caller must send the message afterwards.
func (p *Parking) Perform(ctx context.Context, a machine.Action, user *process.Credential) {
	switch a := a.(type) {
	case machine.OpenModel:
		if !p.accepted.Swap(true) {
			go p.watchModelFiles(ctx)
			go p.watchMemory(ctx)
		}
		go func() { p.Post(p.openModel(a, user)) }()
	case machine.Broadcast:
		if wake, is := a.Message.(runner.Wake); is {
			model := p.openModels.snapshot()[wake.ID].model
			p.current.Store(&model)
		}
	case machine.MeasureModel:
		go func() {
			p.postDamagedModels((*cache.Lease).CheckFiles) // the files may have changed during the load
			bytes, err := p.dir.Load().sharedBytes(a.ID)
			p.Post(machine.ModelMeasured{ID: a.ID, SharedBytes: bytes, Err: err})
		}()
	case machine.CloseModel:
		go func() {
			p.closeModel(a.ID)
			p.sampleMemory() // whatever waits for this model must see the memory that it has freed
			p.Post(machine.ModelClosed(a))
		}()
	}
}

func (p *Parking) openModel(a machine.OpenModel, user *process.Credential) machine.ModelOpened {
	e := machine.ModelOpened{ID: a.ID}
	dir := p.dir.Load()
	if dir == nil {
		e.Err = fmt.Errorf("%w: hello has parking, but %s is not set", runner.ErrProtocol, runner.EnvParking)
		return e
	}
	var lease *cache.Lease
	if a.Version != "" {
		var err error
		lease, err = cache.Acquire(p.Lane.Node.WeightsDir, a.Version)
		if err != nil {
			e.Err = unusablePin(gang.PinModel, a.Version, err)
			return e
		}
		if pin, held := p.Pins.leases.take(gang.PinModel); held { // the first model, too, is leased only until its eviction
			pin.Close()
		}
		e.FileBytes = lease.Bytes()
		e.Dir, e.Err = dir.expose(a.ID, lease.Dir)
	}
	if e.Err == nil {
		e.SharedDir, e.Err = dir.makeShared(a.ID, user)
	}
	p.openModels.put(a.ID, openModel{runner.Model{Name: a.Name, Version: a.Version, Dir: e.Dir}, lease})
	return e
}

func (p *Parking) closeModel(id int) {
	model, isOpen := p.openModels.take(id)
	if !isOpen {
		return
	}
	if err := p.dir.Load().remove(id); err != nil {
		p.Log.Warn("failed to remove an evicted model's files", "model", model.model.Name, "error", err)
	}
	if model.lease != nil {
		model.lease.Close()
	}
}

// closeModels frees the memory of a lane whose ranks have ended. The kernel takes seconds to free a large model, and the
// next lane waits for that, so all models are freed in parallel.
func (p *Parking) closeModels(laneDir lane.Dir) {
	var closing sync.WaitGroup
	for id := range p.openModels.snapshot() {
		closing.Go(func() { p.closeModel(id) })
	}
	closing.Wait()
	if err := laneDir.RemoveSharedMemory(); err != nil {
		p.Log.Warn("failed to free the lane's shared memory", "error", err)
	}
}

// postDamagedModels posts ModelDiscarded for each open model whose lease fails a check.
func (p *Parking) postDamagedModels(check func(*cache.Lease) error) {
	open := p.openModels.snapshot()
	for _, id := range slices.Sorted(maps.Keys(open)) {
		if lease := open[id].lease; lease != nil {
			if err := check(lease); err != nil {
				p.Post(machine.ModelDiscarded{ID: id, Err: unusablePin(gang.PinModel, lease.Digest, err)})
			}
		}
	}
}

func (p *Parking) watchModelFiles(ctx context.Context) {
	for waited := discardPollInterval; retry.Sleep(ctx, discardPollInterval) == nil; waited += discardPollInterval {
		p.postDamagedModels((*cache.Lease).CheckDiscards)
		if waited%fileCheckInterval == 0 {
			p.postDamagedModels((*cache.Lease).CheckFiles)
		}
	}
}

// PostDiscards posts an event for each model or pin that the cache has found damaged.
func (p *Parking) PostDiscards() {
	p.postDamagedModels((*cache.Lease).CheckDiscards)
	p.Pins.postDiscard()
}

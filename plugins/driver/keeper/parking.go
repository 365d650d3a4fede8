package keeper

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gangd/gangd/internal/fleet/weights/cache"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/internal/retry"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
)

const (
	// Launchers that start containers need these two directories to mount them.
	envParkingDir  = "GANGD_PARKING_DIR"
	envVersionsDir = "GANGD_VERSIONS_DIR"

	// modifiedPoll is how often every file of the open models is checked.
	modifiedPoll = 5 * time.Second
)

// laneModels holds the resources of a lane's models. The machine decides which models those are.
type laneModels struct {
	// dir is nil unless the runner was offered parking.
	dir atomic.Pointer[parkingDir]
	// current is the model that the lane was opened for, or the one that it woke last.
	current atomic.Pointer[runner.Model]
	// accepted is true once the runner has accepted the offer.
	accepted atomic.Bool
	memory   memoryWatch

	mu   sync.Mutex
	open map[int]openModel
}

type openModel struct {
	model runner.Model
	lease *cache.Lease // nil unless the model is in the registry
}

func (m *laneModels) snapshot() map[int]openModel {
	m.mu.Lock()
	defer m.mu.Unlock()
	return maps.Clone(m.open)
}

// prepareModels runs after acquirePins. A lane that cannot offer parking still serves its first model.
func (r *ranks) prepareModels(a machine.Prepare) {
	r.models.current.Store(&runner.Model{Name: gang.ModelName(a.For.GetModel())})
	if !a.Parking {
		return
	}
	budget := int64(a.For.GetParkBytes())
	dir, err := r.makeParkingDir(budget)
	if err != nil {
		r.warn(fmt.Sprintf("This lane cannot park models: %v", err))
		return
	}
	r.models.memory.reserveBytes = memoryReserve(r.cfg.MemoryBytes, budget)
	r.models.dir.Store(dir)
}

func (r *ranks) modelEnv() map[string]string {
	var model runner.Model
	if current := r.models.current.Load(); current != nil {
		model = *current
	}
	if lease := r.pinLease(gang.PinModel); lease != nil {
		model.Dir, model.Version = lease.Dir, lease.Digest
	}
	env := map[string]string{runner.EnvModel: model.Name, runner.EnvModelDir: model.Dir, runner.EnvModelVersion: model.Version}
	if dir := r.models.dir.Load(); dir != nil {
		env[runner.EnvParking], env[envParkingDir], env[envVersionsDir] = "1", dir.path, dir.versions
	}
	maps.DeleteFunc(env, func(_, value string) bool { return value == "" })
	return env
}

// performOnModels performs the actions of a lane that parks, and ignores all others.
func (r *ranks) performOnModels(ctx context.Context, a machine.Action) {
	switch a := a.(type) {
	case machine.OpenModel:
		if !r.models.accepted.Swap(true) {
			go r.watchModelFiles(ctx)
			go r.watchMemory(ctx)
		}
		go func() { r.post(r.openModel(a)) }()
	case machine.Broadcast:
		if wake, is := a.Message.(runner.Wake); is {
			model := r.models.snapshot()[wake.ID].model
			r.models.current.Store(&model)
		}
		r.tell(a.Message)
	case machine.MeasureModel:
		go func() {
			r.postDamagedModels((*cache.Lease).CheckFiles) // they may have changed during the load
			bytes, err := r.models.dir.Load().sharedBytes(a.ID)
			r.post(machine.ModelMeasured{ID: a.ID, SharedBytes: bytes, Err: err})
		}()
	case machine.CloseModel:
		go func() {
			r.closeModel(a.ID)
			r.sampleMemory() // whatever waits for this model must see the memory that it has freed
			r.post(machine.ModelClosed(a))
		}()
	}
}

func (r *ranks) openModel(a machine.OpenModel) machine.ModelOpened {
	e, dir := machine.ModelOpened{ID: a.ID}, r.models.dir.Load()
	if dir == nil {
		e.Err = fmt.Errorf("%w: hello has parking, but %s is not set", runner.ErrProtocol, runner.EnvParking)
		return e
	}
	var lease *cache.Lease
	if a.Version != "" {
		var err error
		if lease, err = cache.Acquire(r.cfg.Node.WeightsDir, a.Version); err != nil {
			e.Err = unusablePin(gang.PinModel, a.Version, err)
			return e
		}
		r.releasePin(gang.PinModel) // the first model, too, is leased only until its eviction
		e.FileBytes = lease.Bytes()
		e.Dir, e.Err = dir.expose(a.ID, lease.Dir)
	}
	if e.Err == nil {
		e.SharedDir, e.Err = dir.makeShared(a.ID, r.user)
	}
	r.models.mu.Lock()
	defer r.models.mu.Unlock()
	if r.models.open == nil {
		r.models.open = make(map[int]openModel)
	}
	r.models.open[a.ID] = openModel{runner.Model{Name: a.Name, Version: a.Version, Dir: e.Dir}, lease}
	return e
}

func (r *ranks) closeModel(id int) {
	r.models.mu.Lock()
	model, isOpen := r.models.open[id]
	delete(r.models.open, id)
	r.models.mu.Unlock()
	if !isOpen {
		return
	}
	if err := r.models.dir.Load().remove(id); err != nil {
		r.log.Warn("failed to remove an evicted model's files", "model", model.model.Name, "error", err)
	}
	if model.lease != nil {
		model.lease.Close()
	}
}

// closeModels frees the memory of a lane whose ranks have ended.
func (r *ranks) closeModels() {
	for id := range r.models.snapshot() {
		r.closeModel(id)
	}
	if err := r.dir.RemoveSharedMemory(); err != nil {
		r.log.Warn("failed to free the lane's shared memory", "error", err)
	}
}

// postDamagedModels posts ModelDiscarded for each open model whose lease fails a check.
func (r *ranks) postDamagedModels(check func(*cache.Lease) error) {
	open := r.models.snapshot()
	for _, id := range slices.Sorted(maps.Keys(open)) {
		if lease := open[id].lease; lease != nil {
			if err := check(lease); err != nil {
				r.post(machine.ModelDiscarded{ID: id, Err: unusablePin(gang.PinModel, lease.Digest, err)})
			}
		}
	}
}

func (r *ranks) watchModelFiles(ctx context.Context) {
	for waited := discardPoll; retry.Sleep(ctx, discardPoll) == nil; waited += discardPoll {
		r.postDamagedModels((*cache.Lease).CheckDiscards)
		if waited%modifiedPoll == 0 {
			r.postDamagedModels((*cache.Lease).CheckFiles)
		}
	}
}

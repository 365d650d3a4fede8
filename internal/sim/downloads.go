package sim

import (
	"errors"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/fleet/weights/staging"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/sim/network"
)

const (
	// failureDetection is how long transfers stall on a dead node before the leader replaces it.
	failureDetection = time.Second
	// downloadsLinger is how long the stager keeps running after anything has changed.
	downloadsLinger = 2 * time.Minute
)

// DownloadSummary summarizes the transfers of one model.
type DownloadSummary struct {
	Model        string `json:"model"`
	Downloads    int    `json:"downloads"`
	OriginCopies Amount `json:"origin_copies"`
	// Completed is when the last download ended.
	Completed Seconds `json:"completed"`
}

// downloads runs the leader's Stager on a simulated network. It is nil for a scenario without a weights block, and
// the methods that world calls accept a nil receiver.
type downloads struct {
	world   *world
	stager  *staging.Stager
	network *network.Network
	models  map[string]storedModel
	cached  []string
	// prefetches lists the prefetches that have not been requested yet.
	prefetches []config.StoredModel
	down       map[string]bool // has an entry for every node seen so far
	// nextTick is the time of the next tick. Ticks continue until awakeUntil, and for as long as there are both
	// running and pending gangs.
	nextTick, awakeUntil time.Duration
}

type storedModel struct {
	pin gang.Pin
	*network.Version
}

func newDownloads(w *world) *downloads {
	s := w.scenario.Weights
	if s == nil {
		return nil
	}
	engine, ok := w.engine.(staging.Engine)
	if !ok {
		w.err = errors.New("this scheduler cannot simulate a weights block")
		return nil
	}
	d := &downloads{world: w, models: make(map[string]storedModel), down: make(map[string]bool)}
	d.stager = staging.New(engine, s.Settings, d.gangState)
	d.network = network.New(s.Hardware, d.inUse)
	for _, m := range s.Models {
		pin := gang.Pin{Kind: gang.PinModel, Name: m.Name, Digest: weights.Sum([]byte(m.Name)), Bytes: int64(m.SizeMiB) << 20}
		d.models[m.Name] = storedModel{pin, d.network.AddVersion(pin.Digest, pin.Bytes)}
		if m.Cached {
			d.cached = append(d.cached, pin.Digest)
		}
		if m.PrefetchAt != nil {
			d.prefetches = append(d.prefetches, m)
			w.timers.schedule(*m.PrefetchAt, 0, d.wake)
		}
	}
	return d
}

func (d *downloads) gangState(id gang.ID) gang.State {
	switch d.world.jobs[id].stage {
	case waiting:
		return gang.Queued
	case running:
		return gang.Running
	}
	return gang.Succeeded
}

func (d *downloads) inUse(node, digest string) bool {
	return slices.ContainsFunc(d.world.nodes[node].attempts, func(a *attempt) bool { return d.models[a.job.Spec.Model].pin.Digest == digest })
}

func (d *downloads) wake() { d.awakeUntil = d.world.now + downloadsLinger }

// track returns the node sets of a job that is being submitted.
func (d *downloads) track(j *job) []string {
	if d == nil || d.models[j.Spec.Model].Version == nil {
		return nil
	}
	d.wake()
	sets := d.stager.Track(d.world.clock(), j.ID, &gang.Spec{GPUs: j.Spec.GPUs, Derived: gang.Derived{Pins: gang.Pins{d.models[j.Spec.Model].pin}}})
	d.world.queueEvents(d.stager.TakeEvents()...)
	return sets
}

// released records that a job has stopped using its model on a node.
func (d *downloads) released(j *job, node string) {
	if d != nil {
		d.wake()
		d.network.Touch(d.world.now, node, d.models[j.Spec.Model].pin.Digest)
	}
}

func (d *downloads) nodeChanged(n *node) {
	if d == nil {
		return
	}
	d.wake()
	id := n.spec.ID
	wasDown, known := d.down[id]
	if !known && d.world.now == 0 {
		d.network.AddNode(id, n.spec.Domains, d.cached...)
	} else if !known {
		d.network.AddNode(id, n.spec.Domains)
	}
	d.down[id] = n.down
	switch {
	case wasDown && !n.down:
		d.network.SetSpeed(id, 1)
	case !wasDown && n.down:
		d.network.SetSpeed(id, 0)
		d.world.timers.schedule(d.world.now+failureDetection, 0, func() {
			if n.down {
				d.stager.Tree().Remove(id)
			}
		})
	}
}

// explain replaces the scheduler's reason for a wait where downloads are the cause.
func (d *downloads) explain(id gang.ID, p Pending) Pending {
	r := ganginfo.WaitReason{Code: p.Code, Detail: p.Reason}
	if d != nil {
		d.stager.Explain(id, &r)
	}
	return Pending{r.Code, r.Detail}
}

// hasUnfinished reports whether downloads remain, which keeps a simulation running after its last gang.
func (d *downloads) hasUnfinished() bool {
	return d != nil && (len(d.prefetches) > 0 || d.stager.Tree().Active())
}

// stepBefore runs one tick if the tick is due before eventAt and before the end of the simulation. It reports whether
// it did. eventAt is ignored unless hasEvent is set.
func (d *downloads) stepBefore(eventAt time.Duration, hasEvent bool, end time.Duration) bool {
	if d == nil {
		return false
	}
	w := d.world
	at := max(d.nextTick, w.now)
	if hasEvent && at >= eventAt || at > end || at > d.awakeUntil && (w.waiting == 0 || w.running == 0) {
		return false
	}
	w.advance(at)
	d.nextTick = at + network.Tick
	if d.network.Step(at, func(node string, r weights.Report) { d.stager.ApplyReport(w.clock(), node, r) }) > 0 {
		d.wake()
	}
	d.prefetches = slices.DeleteFunc(d.prefetches, func(m config.StoredModel) bool {
		if *m.PrefetchAt <= at {
			w.err = errors.Join(w.err, d.stager.Prefetch(w.clock(), weights.Prefetch{Pin: d.models[m.Name].pin}))
		}
		return *m.PrefetchAt <= at
	})
	for _, o := range d.stager.Plan(w.clock()).Orders {
		d.network.Order(o.Node, o.Order)
	}
	w.queueEvents(d.stager.TakeEvents()...)
	return true
}

func (d *downloads) summary() (out []DownloadSummary) {
	if d == nil {
		return nil
	}
	for _, m := range d.world.scenario.Weights.Models {
		if v := d.models[m.Name]; v.Downloads > 0 || v.OriginBytes > 0 {
			out = append(out, DownloadSummary{m.Name, v.Downloads, Amount(v.OriginBytes) / Amount(v.Bytes), Seconds(v.Completed)})
		}
	}
	return out
}

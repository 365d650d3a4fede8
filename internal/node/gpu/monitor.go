package gpu

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/retry"
)

const (
	// eventWait is the timeout of one wait for an event, and therefore limits how long a monitor takes to stop. NVML
	// returns as soon as there is an event.
	eventWait = 500 * time.Millisecond
	// eventBacklog is the number of events that can queue for the monitor. Further events stay in NVML.
	eventBacklog = 64
	// resubscribeFirst and resubscribeMax are the backoff limits for resubscribing after the event watch fails. GPUs
	// are polled in the meantime.
	resubscribeFirst = time.Second
	resubscribeMax   = 30 * time.Second
	// probeTimeout is how long a GPU may take to respond to a probe.
	probeTimeout = 10 * time.Second
	// firstProbesTimeout is how long the first inventory waits for the first probes.
	firstProbesTimeout = time.Second
)

// errProbeTimeout is the error for a GPU that did not respond in time.
var errProbeTimeout = fmt.Errorf("NVML probe timed out after %v", probeTimeout)

// Inventory lists a node's GPUs and their health.
type Inventory struct {
	DriverVersion string
	// GPUs is ordered by index.
	GPUs []Status
}

// gpuSource is the part of Library that a monitor uses.
type gpuSource interface {
	Probe(uuid string) Probe
	watch(gpus []GPU) (eventWatch, error)
}

// eventWatch is the part of Events that a monitor uses.
type eventWatch interface {
	Watched(uuid string) bool
	Wait(timeout time.Duration) (Event, error)
	Close() error
}

func (l *Library) watch(gpus []GPU) (eventWatch, error) { return l.Events(gpus) }

// MonitorConfig configures a Monitor.
type MonitorConfig struct {
	Library *Library
	// Policy defaults to DefaultPolicy if it is zero.
	Policy Policy
	// Changed is called with the whole inventory once at the start and after
	// each change, one call at a time. It must not block.
	Changed func(Inventory)
	// Inspect identifies the processes on the GPUs. If it is nil, foreign use is not reported.
	Inspect Inspector
	Log     hclog.Logger
}

// Monitor keeps the health of a node's GPUs up to date, using events and probes. It probes every GPU whenever events
// may have been missed, and polls the GPUs whose events are unavailable.
type Monitor struct {
	source        gpuSource
	gpus          []GPU
	driverVersion string
	health        *Health
	changed       func(Inventory)
	log           hclog.Logger

	signals chan signal
	results chan probeResult
	// listening is set after the first attempt to subscribe to events, whether or not it succeeded.
	listening bool
	// inFlight holds the start time of each running probe, by UUID. A GPU has at most one running probe, however long
	// NVML takes.
	inFlight map[string]time.Time
	// timedOut marks the running probes that have exceeded probeTimeout.
	timedOut map[string]bool

	scanners       []*foreignScanner
	foreignReports chan foreignReport
	foreign        map[string]ForeignUse // keyed by GPU UUID

	published []Status

	// listGPUs lists the GPUs again. It is nil if their topology is fixed.
	listGPUs func() ([]GPU, error)
}

// signal is a message from the listening goroutine to the loop: an event, or a change of subscription.
type signal struct {
	// watched is set if a subscription has started or failed. After a failure, it returns false for every GPU.
	watched func(uuid string) bool
	event   Event
}

type probeResult struct {
	uuid    string
	started time.Time
	probe   Probe
	// relisted is a new list of all GPUs. It is set if the probe found more NVLinks than were known.
	relisted []GPU
}

// NewMonitor lists the GPUs, and returns a monitor for them. Unreadable GPUs are logged and omitted from the
// inventory, because nothing can be placed on a GPU without a UUID.
func NewMonitor(c MonitorConfig) (*Monitor, error) {
	gpus, err := c.Library.GPUs()
	if err != nil {
		if len(gpus) == 0 {
			return nil, err
		}
		c.Log.Error("skipping unreadable GPUs: check nvidia-smi", "error", err)
	}
	driverVersion, err := c.Library.DriverVersion()
	if err != nil {
		return nil, err
	}
	if c.Policy == (Policy{}) {
		c.Policy = DefaultPolicy()
	}
	m := newMonitor(c.Library, gpus, driverVersion, c)
	m.listGPUs = c.Library.GPUs
	if c.Inspect != nil {
		for _, g := range gpus {
			m.scanners = append(m.scanners, &foreignScanner{library: c.Library, inspect: c.Inspect, gpu: g})
		}
	}
	return m, nil
}

func newMonitor(src gpuSource, gpus []GPU, driverVersion string, c MonitorConfig) *Monitor {
	return &Monitor{
		source:        src,
		gpus:          gpus,
		driverVersion: driverVersion,
		health:        NewHealth(gpus, c.Policy),
		changed:       c.Changed,
		log:           c.Log,
		signals:       make(chan signal, eventBacklog),
		results:       make(chan probeResult, len(gpus)),
		inFlight:      map[string]time.Time{},
		timedOut:      map[string]bool{},

		foreignReports: make(chan foreignReport),
		foreign:        map[string]ForeignUse{},
	}
}

// Run monitors the GPUs until the context ends. It does not wait for probes that hang in NVML.
func (m *Monitor) Run(ctx context.Context) {
	var listening sync.WaitGroup
	listening.Go(func() { m.listen(ctx) })
	defer listening.Wait()
	for _, s := range m.scanners {
		go m.watchForeignUse(ctx, s)
	}

	firstProbesDeadline := time.After(firstProbesTimeout)
	publishing := false
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case s := <-m.signals:
			m.handleSignal(s)
		case result := <-m.results:
			delete(m.inFlight, result.uuid)
			delete(m.timedOut, result.uuid)
			m.health.updateTopology(result)
			m.health.RecordProbe(time.Now(), result.started, result.uuid, result.probe)
		case r := <-m.foreignReports:
			m.foreign[r.uuid] = r.use
		case <-firstProbesDeadline:
			publishing = true
		case <-timer.C:
		}
		delay := m.startProbes(time.Now())
		timer.Reset(delay)
		publishing = publishing || m.listening && len(m.inFlight) == 0
		if publishing {
			m.publish()
		}
	}
}

// RunOnce replaces Run for a caller that needs one inventory. It does not call Changed, and hangs if NVML does.
func (m *Monitor) RunOnce(ctx context.Context) (first Inventory) {
	for _, s := range m.scanners {
		s.scan(time.Now()) // a holder is reported only after two scans
		m.foreign[s.gpu.UUID] = s.scan(time.Now())
	}
	m.scanners = nil
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	m.changed = func(inventory Inventory) {
		first = inventory
		cancel()
	}
	m.Run(ctx)
	return first
}

// handleSignal applies a message from the listening goroutine.
func (m *Monitor) handleSignal(s signal) {
	now := time.Now()
	switch {
	case s.watched != nil:
		m.listening = true
		m.health.Watch(now, s.watched)
	case s.event.XID == 0:
		m.log.Info("probing a GPU after a non-XID event", "gpu", s.event.UUID)
		m.health.Suspect(now, s.event.UUID)
	default:
		for _, r := range m.health.RecordXID(now, s.event.UUID, s.event.XID) {
			m.log.Warn("a GPU reported an error", "gpu", r.UUID, "xid", r.XID, "class", r.Class.String(), "came_with", r.Cause)
		}
	}
}

// startProbes starts the probes that are due, and records the ones that have timed out. It returns the delay until it
// must be called again.
func (m *Monitor) startProbes(now time.Time) time.Duration {
	running := func(uuid string) bool { _, ok := m.inFlight[uuid]; return ok }
	for _, uuid := range m.health.Due(now) {
		if running(uuid) {
			continue
		}
		m.inFlight[uuid] = now
		links := m.health.knownLinks(uuid)
		go func() { m.results <- m.probeAndRelist(uuid, now, links) }()
	}
	for uuid, started := range m.inFlight {
		if !m.timedOut[uuid] && now.Sub(started) >= probeTimeout {
			m.timedOut[uuid] = true
			m.health.RecordProbe(now, now, uuid, Probe{Err: errProbeTimeout, Action: ActionUnknown})
		}
	}
	next := m.health.Next(now.Add(m.health.policy.Poll), running)
	for uuid, started := range m.inFlight {
		if limit := started.Add(probeTimeout); !m.timedOut[uuid] && limit.Before(next) {
			next = limit
		}
	}
	return max(next.Sub(now), time.Millisecond)
}

// publish calls the Changed callback if any GPU's status has changed.
func (m *Monitor) publish() {
	statuses := m.health.Statuses()
	for i := range statuses {
		statuses[i].Foreign = m.foreign[statuses[i].GPU.UUID]
	}
	if m.published != nil && slices.Equal(statuses, m.published) {
		return
	}
	for i, s := range statuses {
		previous := Status{Healthy: true}
		if m.published != nil {
			previous = m.published[i]
		}
		switch {
		case previous.Healthy && !s.Healthy:
			m.log.Error("GPU is unhealthy", "gpu", s.GPU.UUID, "index", s.GPU.Index, "reason", s.Reason)
		case !previous.Healthy && s.Healthy:
			m.log.Info("GPU has recovered", "gpu", s.GPU.UUID, "index", s.GPU.Index)
		}
	}
	m.published = statuses
	m.changed(Inventory{DriverVersion: m.driverVersion, GPUs: slices.Clone(statuses)})
}

// listen passes events to the loop until the context ends, and resubscribes when the watch fails.
func (m *Monitor) listen(ctx context.Context) {
	delays := retry.Exponential(resubscribeFirst, resubscribeMax)
	for ctx.Err() == nil {
		watch, err := m.source.watch(m.gpus)
		if err == nil {
			m.send(ctx, signal{watched: watch.Watched})
			var worked bool
			worked, err = m.forward(ctx, watch)
			if worked {
				delays.Reset()
			}
			if closeErr := watch.Close(); closeErr != nil {
				m.log.Warn("failed to close the GPU event watch", "error", closeErr)
			}
		}
		if ctx.Err() != nil {
			return
		}
		pause := delays.NextBackOff()
		m.log.Warn("failed to watch GPU events; falling back to polling", "retry_in", pause.String(), "error", err)
		m.send(ctx, signal{watched: func(string) bool { return false }})
		_ = retry.Sleep(ctx, pause) // the loop checks ctx
	}
}

// forward passes events to the loop until the watch fails. It reports whether any wait succeeded.
func (m *Monitor) forward(ctx context.Context, w eventWatch) (worked bool, err error) {
	for ctx.Err() == nil {
		event, err := w.Wait(eventWait)
		switch {
		case errors.Is(err, ErrNoEvent):
			worked = true
		case err != nil:
			return worked, err
		default:
			worked = true
			m.send(ctx, signal{event: event})
		}
	}
	return worked, nil
}

func (m *Monitor) send(ctx context.Context, s signal) {
	select {
	case m.signals <- s:
	case <-ctx.Done():
	}
}

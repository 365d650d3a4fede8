package gpu

import (
	"errors"
	"fmt"
	"time"

	"github.com/NVIDIA/go-nvml/pkg/nvml"
)

// eventTypes are the NVML events that concern a GPU's health. Only the types that the driver supports are registered.
const eventTypes = nvml.EventTypeXidCriticalError | nvml.EventTypeDoubleBitEccError | nvml.EventTypeDramRetirementEvent |
	nvml.EventTypeDramRetirementFailure | nvml.EventTypeFatalPoisonError | nvml.EventTypeGpuUnavailableError |
	nvml.EventTypeGpuRecoveryAction | nvml.EventMigConfigChange

// ErrNoEvent is returned by Events.Wait if it times out.
var ErrNoEvent = errors.New("no event")

// Event is an NVML event of a GPU.
type Event struct {
	// UUID is empty if NVML does not identify the GPU.
	UUID string
	// XID is the code in NVIDIA's error catalog. It is 0 for other kinds of event, which only mean that the GPU
	// should be probed.
	XID uint64
}

// Events delivers the GPU events that occur after its creation. Only one goroutine may call Wait at a time.
type Events struct {
	set     nvml.EventSet
	uuids   map[nvml.Device]string
	watched map[string]bool
	// hung is set if a GPU's registration call did not return. That call may still use the event set, so Close must
	// not free it.
	hung bool
}

// Events subscribes to the events of the GPUs. It fails only if none of them can be watched.
func (l *Library) Events(gpus []GPU) (*Events, error) {
	set, ret := l.api.EventSetCreate()
	if ret != nvml.SUCCESS {
		return nil, fmt.Errorf("creating an NVML event set: %w", ret)
	}
	e := &Events{set: set, uuids: map[nvml.Device]string{}, watched: map[string]bool{}}
	registered := queryAll(len(gpus), probeTimeout, func(i int) registration { return l.register(set, gpus[i]) })
	var errs []error
	for i, g := range gpus {
		r, ok := registered[i]
		switch {
		case !ok:
			e.hung = true
			errs = append(errs, fmt.Errorf("registering for the events of GPU %d: %w", g.Index, errProbeTimeout))
		case r.err != nil:
			errs = append(errs, r.err)
		default:
			e.uuids[r.device] = g.UUID
			e.watched[g.UUID] = true
		}
	}
	if len(e.watched) == 0 {
		errs = append(errs, e.Close())
		return nil, fmt.Errorf("watching the GPUs' events through NVML: %w", errors.Join(errs...))
	}
	for _, err := range errs {
		l.log.Warn("failed to watch a GPU's events; falling back to polling", "error", err)
	}
	return e, nil
}

// registration is the result of subscribing to one GPU's events.
type registration struct {
	device nvml.Device
	err    error
}

func (l *Library) register(set nvml.EventSet, g GPU) registration {
	device, err := l.deviceOf(g.UUID)
	if err != nil {
		return registration{err: err}
	}
	supported, ret := device.GetSupportedEventTypes()
	if ret != nvml.SUCCESS {
		l.dropHandle(g.UUID)
		return registration{err: fmt.Errorf("asking which events GPU %d reports: %w", g.Index, ret)}
	}
	if supported&nvml.EventTypeXidCriticalError == 0 {
		return registration{err: fmt.Errorf("GPU %d does not report XID errors as events", g.Index)}
	}
	if ret := device.RegisterEvents(supported&eventTypes, set); ret != nvml.SUCCESS {
		return registration{err: fmt.Errorf("registering for the events of GPU %d: %w", g.Index, ret)}
	}
	return registration{device: device}
}

// Watched reports whether a GPU's events are delivered.
func (e *Events) Watched(uuid string) bool { return e.watched[uuid] }

// Wait returns the next event. It returns ErrNoEvent on timeout. Any other error means that the event set is broken
// and must be replaced.
func (e *Events) Wait(timeout time.Duration) (Event, error) {
	data, ret := e.set.Wait(uint32(timeout.Milliseconds()))
	switch ret {
	case nvml.SUCCESS:
	case nvml.ERROR_TIMEOUT:
		return Event{}, ErrNoEvent
	default:
		return Event{}, fmt.Errorf("waiting for an NVML event: %w", ret)
	}
	event := Event{UUID: e.uuidOf(data.Device)}
	switch data.EventType {
	case nvml.EventTypeXidCriticalError:
		event.XID = data.EventData
	case nvml.EventTypeGpuRecoveryAction:
		event.XID = xidRecoveryAction
	}
	return event, nil
}

// uuidOf returns a device's UUID, or "". It first looks up the handle in a map, because a GPU that fell off the bus
// can no longer be queried.
func (e *Events) uuidOf(device nvml.Device) string {
	if uuid, ok := e.uuids[device]; ok {
		return uuid
	}
	if device == nil {
		return ""
	}
	uuid, ret := device.GetUUID()
	if ret != nvml.SUCCESS || !e.watched[uuid] {
		return ""
	}
	return uuid
}

// Close ends the subscription.
func (e *Events) Close() error {
	if e.hung {
		return nil
	}
	if ret := e.set.Free(); ret != nvml.SUCCESS {
		return fmt.Errorf("freeing an NVML event set: %w", ret)
	}
	return nil
}

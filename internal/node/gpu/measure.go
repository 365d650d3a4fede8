package gpu

import (
	"sync"
	"time"

	"github.com/NVIDIA/go-nvml/pkg/nvml"
)

// Measurement is a snapshot of a GPU's sensors and counters. A number is Unknown if the driver does not report it.
type Measurement struct {
	TotalMiB, UsedMiB uint64
	// BusyPercent is the share of the last sample period (at most a second) in which a kernel ran.
	BusyPercent int
	Celsius     int
	// Watts is the power draw, and LimitWatts is the enforced power limit.
	Watts, LimitWatts int
	// CorrectedErrors and UncorrectedErrors are the ECC errors since the driver
	// was loaded.
	CorrectedErrors, UncorrectedErrors int64
	RemappedRows                       int
	RemapPending, RemapFailed          bool
	// NVLinks is the number of links that were up at the last probe.
	NVLinks int
	// Throttle lists the same reasons as Library.ThrottleReasons.
	Throttle []string
}

// Measure reads a GPU's sensors and counters. It fails if the GPU is unknown or lost.
func (l *Library) Measure(uuid string) (Measurement, error) {
	h, usage, err := l.findResponsive(uuid)
	if err != nil {
		return Measurement{}, err
	}
	device := h.device
	m := Measurement{
		TotalMiB: usage.TotalMiB, UsedMiB: usage.UsedMiB,
		BusyPercent: Unknown, Celsius: Unknown, Watts: Unknown, LimitWatts: Unknown,
		CorrectedErrors:   memoryErrors(device, nvml.MEMORY_ERROR_TYPE_CORRECTED),
		UncorrectedErrors: memoryErrors(device, nvml.MEMORY_ERROR_TYPE_UNCORRECTED),
		NVLinks:           h.activeLinks(),
	}
	m.RemappedRows, m.RemapPending, m.RemapFailed = l.remappedRows(device)
	if busy, ret := device.GetUtilizationRates(); ret == nvml.SUCCESS {
		m.BusyPercent = int(busy.Gpu)
	}
	if celsius, ret := device.GetTemperature(nvml.TEMPERATURE_GPU); ret == nvml.SUCCESS {
		m.Celsius = int(celsius)
	}
	if milliwatts, ret := device.GetPowerUsage(); ret == nvml.SUCCESS {
		m.Watts = int(milliwatts+500) / 1000
	}
	if milliwatts, ret := device.GetEnforcedPowerLimit(); ret == nvml.SUCCESS {
		m.LimitWatts = int(milliwatts+500) / 1000
	}
	if mask, ret := l.clocksMask(device); ret == nvml.SUCCESS {
		m.Throttle = throttleNames(mask)
	}
	return m, nil
}

// MeasureInterval is the minimum time between two measurements for Nomad, which requests statistics every second by
// default. A measurement costs nine NVML calls.
const MeasureInterval = 10 * time.Second

// measureTimeout is how long a round of measurements waits for a GPU.
const measureTimeout = time.Second

// Meter measures GPUs repeatedly. A GPU that hangs delays one round by measureTimeout, and is then skipped until its
// call returns. The zero Meter is ready to use.
type Meter struct {
	mu sync.Mutex
	// inFlight holds the UUIDs of the GPUs whose last measurement is still running.
	inFlight map[string]bool
}

// Read returns the measurements of the GPUs that respond, keyed by UUID.
func (m *Meter) Read(l *Library, gpus []GPU) map[string]Measurement {
	due := m.due(gpus)
	results := queryAll(len(due), measureTimeout, func(i int) *Measurement {
		defer m.finish(due[i])
		measured, err := l.Measure(due[i])
		if err != nil {
			l.log.Debug("failed to read GPU statistics", "error", err)
			return nil
		}
		return &measured
	})
	read := make(map[string]Measurement, len(results))
	for i, measured := range results {
		if measured != nil {
			read[due[i]] = *measured
		}
	}
	return read
}

func (m *Meter) due(gpus []GPU) []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.inFlight == nil {
		m.inFlight = map[string]bool{}
	}
	var due []string
	for _, g := range gpus {
		if !m.inFlight[g.UUID] {
			m.inFlight[g.UUID] = true
			due = append(due, g.UUID)
		}
	}
	return due
}

func (m *Meter) finish(uuid string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.inFlight, uuid)
}

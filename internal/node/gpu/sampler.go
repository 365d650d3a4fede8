package gpu

import (
	"encoding/binary"
	"sync/atomic"

	"github.com/NVIDIA/go-nvml/pkg/nvml"
)

// Sample is a GPU's load. A number is Unknown if the driver does not report it.
type Sample struct {
	// BusyPercent is the share of the time since the previous sample in which a kernel ran.
	// It is 0 only if none did.
	BusyPercent             int
	UsedMiB, Celsius, Watts int
}

// Sampler reads the load of GPUs with five or six NVML calls each. A GPU that hangs delays one round by
// measureTimeout, and is skipped until it responds.
type Sampler struct {
	library *Library
	gpus    []*sampledGPU
}

// sampledGPU is the sampling state of one GPU. It is owned by the goroutine that set its reading flag.
type sampledGPU struct {
	uuid    string
	reading atomic.Bool
	// lastTimestamp is the timestamp of the newest entry that was read from the driver's sample buffer.
	lastTimestamp uint64
}

// NewSampler returns a sampler for the GPUs with these UUIDs.
func NewSampler(l *Library, uuids []string) *Sampler {
	s := &Sampler{library: l}
	for _, uuid := range uuids {
		s.gpus = append(s.gpus, &sampledGPU{uuid: uuid})
	}
	return s
}

// Read returns the samples of the GPUs that respond, keyed by UUID.
func (s *Sampler) Read() map[string]Sample {
	var due []*sampledGPU
	for _, g := range s.gpus {
		if g.reading.CompareAndSwap(false, true) {
			due = append(due, g)
		}
	}
	read := make(map[string]Sample, len(due))
	for i, sample := range queryAll(len(due), measureTimeout, func(i int) *Sample { return s.read(due[i]) }) {
		if sample != nil {
			read[due[i].uuid] = *sample
		}
	}
	return read
}

func (s *Sampler) read(g *sampledGPU) *Sample {
	defer g.reading.Store(false)
	h, usage, err := s.library.findResponsive(g.uuid)
	if err != nil {
		s.library.log.Debug("failed to sample a GPU", "gpu", g.uuid, "error", err)
		return nil
	}
	sample := &Sample{BusyPercent: s.busyPercent(g, h.device), UsedMiB: int(usage.UsedMiB), Celsius: Unknown, Watts: Unknown}
	if celsius, ret := h.device.GetTemperature(nvml.TEMPERATURE_GPU); ret == nvml.SUCCESS {
		sample.Celsius = int(celsius)
	}
	if milliwatts, ret := h.device.GetPowerUsage(); ret == nvml.SUCCESS {
		sample.Watts = int(milliwatts+500) / 1000
	}
	return sample
}

// busyPercent prefers the driver's sample buffer. nvmlDeviceGetUtilizationRates covers at most
// the last second, so a program that computes in short bursts could appear idle.
func (s *Sampler) busyPercent(g *sampledGPU, device nvml.Device) int {
	if s.library.hasFunction("nvmlDeviceGetSamples") {
		kind, buffered, ret := device.GetSamples(nvml.GPU_UTILIZATION_SAMPLES, g.lastTimestamp)
		if ret == nvml.SUCCESS && kind == nvml.VALUE_TYPE_UNSIGNED_INT {
			if percent := g.averageNewEntries(buffered); percent != Unknown {
				return percent
			}
		}
	}
	if rates, ret := device.GetUtilizationRates(); ret == nvml.SUCCESS {
		return int(min(rates.Gpu, 100))
	}
	return Unknown
}

// averageNewEntries returns the average of the entries that are newer than g.lastTimestamp, rounded up, and advances
// g.lastTimestamp. It returns Unknown if there are none.
func (g *sampledGPU) averageNewEntries(buffered []nvml.Sample) int {
	sum := 0
	count := 0
	since := g.lastTimestamp
	for _, entry := range buffered {
		if entry.TimeStamp > since {
			sum += int(min(binary.NativeEndian.Uint32(entry.SampleValue[:4]), 100))
			count++
			g.lastTimestamp = max(g.lastTimestamp, entry.TimeStamp)
		}
	}
	if count == 0 {
		return Unknown
	}
	return (sum + count - 1) / count
}

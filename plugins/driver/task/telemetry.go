package task

import (
	"context"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/gpu"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/retry"
)

// sampleLifetime is how long a sample may wait for the link. The leader assumes that a sample is current.
const sampleLifetime = time.Second

// startSampling samples the GPUs in its own goroutine, so that a hung NVML delays no heartbeat.
func (d *Driver) startSampling(ctx context.Context, c nodeConfig, uuids []string) <-chan *linkpb.GpuSamples {
	samples := make(chan *linkpb.GpuSamples)
	config := c.gpuConfig()
	config.Log = d.log
	go func() {
		for delays := retry.Exponential(inventoryFirst, inventoryLimit); ; {
			library, err := gpu.Open(config)
			if err == nil {
				// The library is not closed: the plugin is exiting, and a read may still be inside NVML.
				sampleGPUs(ctx, library, uuids, c.StateDir, samples)
				return
			}
			d.log.Warn("failed to open NVML for GPU telemetry", "error", err)
			if retry.Sleep(ctx, delays.NextBackOff()) != nil {
				return
			}
		}
	}()
	return samples
}

func sampleGPUs(ctx context.Context, library *gpu.Library, uuids []string, stateDir string, out chan<- *linkpb.GpuSamples) {
	sampler := gpu.NewSampler(library, uuids)
	simulated := simulatedLoad{stateDir: stateDir}
	tick := time.NewTicker(gang.SampleInterval)
	defer tick.Stop()
	for previous := time.Now(); ; {
		if !library.Real() {
			library.SimulateLoad(simulated.measure(ctx))
		}
		now := time.Now()
		report := samplesReport(uuids, sampler.Read(), now.Sub(previous).Round(time.Second/10))
		previous = now
		select {
		case out <- report:
		case <-time.After(sampleLifetime):
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

func samplesReport(uuids []string, read map[string]gpu.Sample, window time.Duration) *linkpb.GpuSamples {
	optional := func(value int) *uint32 {
		if value == gpu.Unknown {
			return nil
		}
		return new(uint32(value))
	}
	report := &linkpb.GpuSamples{WindowMillis: uint64(window.Milliseconds())}
	for _, uuid := range uuids {
		if s, ok := read[uuid]; ok {
			report.Gpus = append(report.Gpus, &linkpb.GpuSample{
				Uuid: uuid, BusyPercent: optional(s.BusyPercent), MemoryUsedMib: optional(s.UsedMiB), Celsius: optional(s.Celsius), Watts: optional(s.Watts),
			})
		}
	}
	return report
}

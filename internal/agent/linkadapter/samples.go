package linkadapter

import (
	"slices"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/node/link"
)

// A reading beyond these limits is treated as unknown.
const (
	maxMemoryMiB = 1 << 24
	maxCelsius   = 200
	maxWatts     = 100_000
)

func samplesInput(e link.Sampled) (in msg.GPUsSampled) {
	upTo := func(value *uint32, limit uint32) *int {
		if value == nil || *value > limit {
			return nil
		}
		return new(int(*value))
	}
	in.UUIDs = e.UUIDs
	in.GPUs = make([]*client.Telemetry, len(e.UUIDs))
	in.Window = time.Duration(min(e.Samples.WindowMillis, maxMillis)) * time.Millisecond
	for _, s := range e.Samples.Gpus {
		if i := slices.Index(e.UUIDs, s.Uuid); i >= 0 {
			in.GPUs[i] = &client.Telemetry{
				GPUs: 1, Percent: upTo(s.BusyPercent, 100), MemoryMiB: upTo(s.MemoryUsedMib, maxMemoryMiB),
				Celsius: upTo(s.Celsius, maxCelsius), Watts: upTo(s.Watts, maxWatts),
			}
		}
	}
	return in
}

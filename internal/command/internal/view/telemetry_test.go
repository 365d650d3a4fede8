package view

import (
	"testing"

	"github.com/gangd/gangd/gangd/client"
)

func TestTelemetryText_OmitsUnknownValues(t *testing.T) {
	for want, sample := range map[string]*client.Telemetry{
		"": nil,
		"0% utilization, 512 MiB of memory (4 of 8 GPUs)":            {GPUs: 4, Percent: new(0), MemoryMiB: new(512)},
		"97% utilization, 480.0 GiB of memory, 71 C at most, 5400 W": {GPUs: 8, Percent: new(97), MemoryMiB: new(480 << 10), Celsius: new(71), Watts: new(5400)},
	} {
		if got := TelemetryText(sample, 8); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

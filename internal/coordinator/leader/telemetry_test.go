package leader

import (
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/view"
)

func TestTelemetryMetrics_OmitWhatIsUnknown(t *testing.T) {
	state := NewMetrics().state
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(state)
	state.latest.Store(&view.Gauges{
		NodeTelemetry: map[string]*client.Telemetry{"n0": {GPUs: 8, Watts: new(560)}},
		Gangs: []view.GangGauges{
			{Workload: msg.Workload{Tier: "production", Tenant: "acme"}, ID: "train", Telemetry: &client.Telemetry{GPUs: 8, Percent: new(50)}},
		},
	})
	families, err := registry.Gather()
	var got []string
	for _, family := range families {
		if name := family.GetName(); strings.HasPrefix(name, "gangd_gang_gpu_") || strings.HasPrefix(name, "gangd_node_gpu_") {
			got = append(got, name)
		}
	}
	if want := []string{"gangd_gang_gpu_utilization_ratio", "gangd_node_gpu_power_watts"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v (%v), want %v", got, err, want)
	}
}

func TestObserveSamples_DropsInsteadOfBlocking(t *testing.T) {
	dropped := 0
	leading := &term{samples: make(chan msg.Input, 2), countFull: func(string) { dropped++ }}
	for range 3 {
		leading.observeSamples(msg.GPUsSampled{})
	}
	if inputs := leading.tickInputs(); dropped != 1 || len(inputs) != 3 || inputs[2] != (msg.Tick{}) {
		t.Errorf("%d dropped, and the tick has %v", dropped, inputs)
	}
}

package main

import (
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/node/gpu"
	"github.com/gangd/gangd/internal/nomad/plugin"
)

// groupStats converts the GPUs' measurements to Nomad's statistics. The names and units match those of other GPU plugins,
// so that existing dashboards work.
func groupStats(inventory gpu.Inventory, measured map[string]gpu.Measurement, grouping string, now time.Time) []plugin.DeviceGroupStats {
	all := []plugin.DeviceGroupStats{}
	for _, s := range inventory.GPUs {
		m, ok := measured[s.GPU.UUID]
		if !ok {
			continue
		}
		vendor, kind, name := groupOf(s.GPU, grouping)
		i := slices.IndexFunc(all, func(g plugin.DeviceGroupStats) bool { return g.Vendor == vendor && g.Name == name })
		if i < 0 {
			i = len(all)
			all = append(all, plugin.DeviceGroupStats{Vendor: vendor, Type: kind, Name: name, Devices: map[string]plugin.DeviceStats{}})
		}
		values := statsOf(s.GPU, m)
		all[i].Devices[s.GPU.UUID] = plugin.DeviceStats{Summary: values[memoryState], Stats: values, At: now}
	}
	return all
}

// memoryState is the summary statistic, the only one that Nomad's tables show.
const memoryState = "Memory state"

// statsOf returns the statistics of one GPU. It omits the values that the driver does not report.
func statsOf(g gpu.GPU, m gpu.Measurement) map[string]plugin.Stat {
	values := map[string]plugin.Stat{
		memoryState: plugin.IntRatioStat(int64(m.UsedMiB), int64(m.TotalMiB), "MiB", "Used and total GPU memory"),
		"Throttle reasons": plugin.StringStat(joinReasons(m.Throttle),
			"Causes of clock throttling, excluding idleness and the power limit"),
	}
	addCount := func(name string, value int64, unit, description string) {
		if value != gpu.Unknown {
			values[name] = plugin.IntStat(value, unit, description)
		}
	}
	addCount("GPU utilization", int64(m.BusyPercent), "%", "Percentage of the last sample period (up to one second) in which a kernel was running")
	addCount("Temperature", int64(m.Celsius), "C", "GPU die temperature")
	addCount("ECC corrected errors", m.CorrectedErrors, "#", "Corrected memory errors since the driver was loaded")
	addCount("ECC uncorrectable errors", m.UncorrectedErrors, "#", "Uncorrectable memory errors since the driver was loaded")
	if m.Watts != gpu.Unknown && m.LimitWatts != gpu.Unknown {
		values["Power usage"] = plugin.IntRatioStat(int64(m.Watts), int64(m.LimitWatts), "W", "Power draw and enforced power limit")
	}
	if m.RemappedRows != gpu.Unknown {
		addCount("Remapped rows", int64(m.RemappedRows), "#", "Faulty memory rows replaced by spare rows")
		values["Row remapping"] = plugin.StringStat(remappingState(m), "Whether a row remapping is pending a reset or has failed")
	}
	if m.NVLinks != gpu.Unknown && g.NVLinks > 0 {
		values["NVLinks"] = plugin.IntRatioStat(int64(m.NVLinks), int64(g.NVLinks), "#", "Active and expected NVLinks")
	}
	return values
}

func joinReasons(reasons []string) string {
	if len(reasons) == 0 {
		return "none"
	}
	return strings.Join(reasons, ", ")
}

func remappingState(m gpu.Measurement) string {
	switch {
	case m.RemapFailed:
		return "failed"
	case m.RemapPending:
		return "pending"
	default:
		return "none"
	}
}

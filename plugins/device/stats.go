package main

import (
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/node/gpu"
	"github.com/gangd/gangd/internal/nomad/plugin"
)

// stats is what Nomad is told of the GPUs that were measured. Names and units
// are those of other GPU plugins, so that dashboards find them.
func stats(inventory gpu.Inventory, measured map[string]gpu.Measurement, grouping string, now time.Time) []plugin.DeviceGroupStats {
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

// memoryState is the one value that Nomad's tables have room for.
const memoryState = "Memory state"

// statsOf leaves out what the driver does not tell.
func statsOf(g gpu.GPU, m gpu.Measurement) map[string]plugin.Stat {
	values := map[string]plugin.Stat{
		memoryState: plugin.IntRatioStat(int64(m.UsedMiB), int64(m.TotalMiB), "MiB", "Memory in use, of all that the GPU has"),
		"Throttle reasons": plugin.StringStat(words(m.Throttle),
			"What holds the clocks down, other than a lack of work and the power limit"),
	}
	count := func(name string, value int64, unit, description string) {
		if value != gpu.Unread {
			values[name] = plugin.IntStat(value, unit, description)
		}
	}
	count("GPU utilization", int64(m.BusyPercent), "%", "Part of the last sample period, a second at most, in which a kernel ran")
	count("Temperature", int64(m.Celsius), "C", "Temperature of the GPU's chip")
	count("ECC corrected errors", m.CorrectedErrors, "#", "Errors since the driver was loaded that did no harm")
	count("ECC uncorrectable errors", m.UncorrectedErrors, "#", "Errors since the driver was loaded that lost data")
	if m.Watts != gpu.Unread && m.LimitWatts != gpu.Unread {
		values["Power usage"] = plugin.IntRatioStat(int64(m.Watts), int64(m.LimitWatts), "W", "Power drawn, of the limit that is in force")
	}
	if m.RemappedRows != gpu.Unread {
		count("Remapped rows", int64(m.RemappedRows), "#", "Faulty rows of memory that others have taken the place of")
		values["Row remapping"] = plugin.StringStat(remapping(m), "Whether a row waits for a reset to be remapped, or could not be")
	}
	if m.NVLinks != gpu.Unread && g.NVLinks > 0 {
		values["NVLinks"] = plugin.IntRatioStat(int64(m.NVLinks), int64(g.NVLinks), "#", "Links that are up, of those that should be")
	}
	return values
}

func words(reasons []string) string {
	if len(reasons) == 0 {
		return "none"
	}
	return strings.Join(reasons, ", ")
}

func remapping(m gpu.Measurement) string {
	switch {
	case m.RemapFailed:
		return "failed"
	case m.RemapPending:
		return "pending"
	default:
		return "none"
	}
}

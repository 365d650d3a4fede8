package view

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/display"
)

// TelemetryTitles are the column titles for TelemetryCells.
var TelemetryTitles = []string{"Util", "Mem used", "Temp", "Power"}

// TelemetryCells returns the table cells for GPU telemetry. Unknown values are empty.
func TelemetryCells(t *client.Telemetry) []string {
	if t == nil {
		return make([]string, len(TelemetryTitles))
	}
	cell := func(value *int, unit string) string {
		if value == nil {
			return ""
		}
		return fmt.Sprint(*value, unit)
	}
	memory := cell(t.MemoryMiB, " MiB")
	if t.MemoryMiB != nil && *t.MemoryMiB >= 1<<10 {
		memory = fmt.Sprintf("%.1f GiB", float64(*t.MemoryMiB)/(1<<10))
	}
	return []string{cell(t.Percent, "%"), memory, cell(t.Celsius, " C"), cell(t.Watts, " W")}
}

// TelemetryText summarizes telemetry in one line. gpus is the total number of GPUs, of which only some may have
// reported.
func TelemetryText(t *client.Telemetry, gpus int) string {
	cells := TelemetryCells(t)
	for i, label := range []string{" utilization", " of memory", " at most", ""} {
		if cells[i] != "" {
			cells[i] += label
		}
	}
	text := strings.Join(slices.DeleteFunc(cells, func(cell string) bool { return cell == "" }), ", ")
	if text != "" && t.GPUs < gpus {
		text += fmt.Sprintf(" (%d of %d GPUs)", t.GPUs, gpus)
	}
	return text
}

// MeanText formats a mean utilization, or returns "" if it is unknown.
func MeanText(u *client.Utilization) string {
	if u == nil {
		return ""
	}
	return fmt.Sprintf("%.0f%%", u.Percent)
}

// utilizationCell returns the current utilization of an unfinished gang, and the mean of a finished one.
func utilizationCell(g client.Gang) string {
	if g.State.Terminal() {
		return MeanText(g.Utilization)
	}
	return TelemetryCells(g.Telemetry)[0]
}

func idleText(g client.Gang) string {
	if g.IdleMillis == 0 {
		return ""
	}
	return display.Duration((time.Duration(g.IdleMillis) * time.Millisecond).Round(time.Second))
}

// UtilizationFields returns the key-value rows about a gang's GPU use.
func UtilizationFields(g client.Gang) [][2]string {
	return [][2]string{
		{"GPU use", TelemetryText(g.Telemetry, g.Size())}, {"Mean utilization", MeanText(g.Utilization)},
		{"Idle for", idleText(g)}, {"Warning", g.IdleWarning},
	}
}

// ActivityCell returns the mean utilization of the measured GPUs, or "" if there are none.
func ActivityCell(a client.GPUActivity) string {
	if a.Measured == 0 {
		return ""
	}
	return fmt.Sprintf("%.0f%%", 100*a.Busy/float64(a.Measured))
}

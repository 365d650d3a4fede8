package chart

import (
	"fmt"

	"github.com/gangd/gangd/internal/sim/report"
)

// startsFigure shows each tier's warm starts and time to first step.
func startsFigure(rep report.Report) figure {
	classes := []string{"w0", "w4"}
	titles := []string{"warm", "cold"}
	b := newBars("Warm and cold starts, by tier", fullWidth, 150, 270)
	for _, row := range rep.ByTier {
		if row.Gangs == 0 {
			continue
		}
		var shares []float64
		if row.Starts > 0 {
			shares = []float64{row.WarmShare, 1 - row.WarmShare}
		}
		note := fmt.Sprintf("mean %s · p99 %s", formatSeconds(row.FirstStep.Mean), formatSeconds(row.FirstStep.P99))
		b.addRow(row.Class, note, false, shares, classes, titles, true)
	}
	return figure{
		Title: "Warm starts and time to first step",
		Note: "A start is warm if no member has to load a model. The times run from submission to the first step, " +
			"so they include queueing and loading. Gangs that have not reached it count with their time so far.",
		Legend: []legendEntry{{classes[0], titles[0], false}, {classes[1], titles[1], false}},
		Panels: []panel{{Bars: b}},
	}
}

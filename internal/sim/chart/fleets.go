package chart

import (
	"fmt"
	"io"
	"math"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/sim/fleets"
)

// WriteFleets draws the cost, the nodes and the waits of fleets that ran the same workload.
func WriteFleets(out io.Writer, title string, results []*fleets.Result) error {
	f := fleetCharts{results: results}
	p := page{
		Title: title, Classes: colorClasses(),
		Words: "Goodput is the GPU time that gangs spend running, less work that must be repeated, as a share of all GPU time, boots included. " +
			"A fixed or threshold-based fleet is the leanest of its kind that gives the planned fleet's service.",
	}
	for i, r := range results {
		note := fmt.Sprintf("goodput %s, up to %d nodes", formatPercent(r.Goodput), r.PeakNodes)
		if !r.SameService {
			note += "; worse service"
		}
		p.Tiles = append(p.Tiles, tile{"Cost, " + r.Name(), formatShort(r.Cost), note})
		f.end = max(f.end, r.End)
		f.legend = append(f.legend, legendEntry{seriesClass(len(results) - 1 - i), r.Name(), true})
	}
	p.Subtitle = formatDuration(f.end) + " of virtual time on capacity pools"
	p.Figures = []figure{f.costFigure(), f.waitsFigure(), f.nodesFigure()}
	if err := pageTemplate.Execute(out, p); err != nil {
		return fmt.Errorf("draw %s: %w", title, err)
	}
	return nil
}

// fleetCharts draws charts that share a time axis and a color per fleet. The planned fleet is the last.
type fleetCharts struct {
	results []*fleets.Result
	legend  []legendEntry
	end     time.Duration
}

// lineChart draws one line for each fleet, from the series that valuesOf returns. The y axis reaches at least highest.
func (f *fleetCharts) lineChart(label, unit string, highest float64, valuesOf func(*fleets.Result) []float64) *chart {
	for _, r := range f.results {
		highest = max(highest, slices.Max(valuesOf(r)))
	}
	c := newChart(label, unit, fullWidth, 230, f.end, highest)
	for i, r := range f.results {
		values := valuesOf(r)
		c.addLine(f.legend[i].Class, c.columnEdges(&timeline{width: r.Step}, r.End, len(values)), values)
	}
	return c
}

func (f *fleetCharts) costFigure() figure {
	c := f.lineChart("Hourly cost of each fleet over time", "cost", 0, func(r *fleets.Result) []float64 {
		total := r.Pools[0].HourlyCost
		for _, p := range r.Pools[1:] {
			total = sumSeries(total, p.HourlyCost)
		}
		return total
	})
	return figure{Title: "Hourly cost", Note: "A node is paid for from its launch to its termination.", Legend: f.legend, Panels: []panel{{Chart: c}}}
}

func (f *fleetCharts) waitsFigure() figure {
	out := figure{
		Title: "Time to first step", Note: "The 95th percentile by time of submission, including queueing and loading.",
		Legend: append(slices.Clip(f.legend), legendEntry{"limit", "target", true}),
	}
	for i, s := range f.results[0].Tiers {
		c := f.lineChart("Time to first step of tier "+s.Tier, "s", math.Ceil(s.Target), func(r *fleets.Result) []float64 { return r.Tiers[i].Series })
		c.addLine("limit", []float64{c.Left, c.Right}, []float64{s.Target})
		note := "within " + formatSeconds(s.Target)
		for _, r := range f.results {
			note += fmt.Sprintf(" · %s %s", r.Fleet, formatPercent(r.Tiers[i].Met))
		}
		out.Panels = append(out.Panels, panel{Title: s.Tier, Note: note, Chart: c})
	}
	return out
}

func (f *fleetCharts) nodesFigure() figure {
	r := f.results[len(f.results)-1]
	out := figure{Title: "Nodes of the planned fleet", Note: "Booting, ready and draining nodes by pool."}
	var rows [][]float64
	var colors []string
	for i, p := range r.Pools {
		rows = append(rows, p.Nodes)
		colors = append(colors, seriesClass(i+4))
		out.Legend = append(out.Legend, legendEntry{colors[i], p.Name, false})
	}
	c := newChart("Nodes by pool over time", "nodes", fullWidth, 230, f.end, float64(r.PeakNodes))
	c.addStack(c.columnEdges(&timeline{width: r.Step}, r.End, len(rows[0])), colors, rows)
	out.Panels = []panel{{Chart: c}}
	return out
}

package chart

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/sim/report"
)

// figure is a section of the page: a title, a description, charts and a legend.
type figure struct {
	Title, Note string
	Legend      []legendEntry
	Panels      []panel
	Half        bool // Half lays out two panels per row.
	Terms       []term
}

// term is a glossary entry below a figure.
type term struct{ Name, Text string }

// panel is one chart of a figure. It has a title if the figure has several.
type panel struct {
	Title, Note string
	Chart       *chart
	Bars        *bars
}

// legendEntry explains a color or a line.
type legendEntry struct {
	Class, Text string
	Line        bool
}

const (
	fullWidth = 1000
	halfWidth = 490
)

// seriesClass returns the CSS class that colors the ith series. The eight colors repeat.
func seriesClass(i int) string { return fmt.Sprint("s", i%8) }

// usageFigure shows the allocated GPUs by tier.
func (r *Recorder) usageFigure() figure {
	end := r.now
	capacity := r.capacity.averages(end)
	c := newChart("Allocated GPUs by tier over time", "GPUs", fullWidth, 250, end, slices.Max(capacity))
	edges := c.columnEdges(r.timeline, end, len(capacity))
	f := figure{
		Title: "GPUs in use",
		Note:  "GPUs allocated to each tier. The line shows healthy capacity; the gap below it is idle.",
	}
	var rows [][]float64
	var classes []string
	for _, t := range r.tiers {
		rows = append(rows, t.heldGPUs.averages(end))
		classes = append(classes, t.class)
		f.Legend = append(f.Legend, legendEntry{t.class, t.name, false})
	}
	c.addStack(edges, classes, rows)
	c.addLine("limit", edges, capacity)
	f.Legend = append(f.Legend, legendEntry{"limit", "healthy", true})
	f.Panels = []panel{{Chart: c}}
	return f
}

// queueFigure shows the pending gangs by tier.
func (r *Recorder) queueFigure() figure {
	end := r.now
	f := figure{Title: "Queue depth", Note: "Pending gangs by tier, including requeued gangs, and the GPUs that they request."}
	var classes []string
	for _, t := range r.tiers {
		classes = append(classes, t.class)
		f.Legend = append(f.Legend, legendEntry{t.class, t.name, false})
	}
	for _, p := range []struct {
		unit string
		of   func(*group) *gauge
	}{{"gangs", func(g *group) *gauge { return g.pendingGangs }}, {"GPUs", func(g *group) *gauge { return g.pendingGPUs }}} {
		var rows [][]float64
		top := make([]float64, r.timeline.usedColumns(end))
		for _, t := range r.tiers {
			row := p.of(t).averages(end)
			rows = append(rows, row)
			top = sumSeries(top, row)
		}
		c := newChart("Queue depth in "+p.unit+", by tier, over time", p.unit, halfWidth, 190, end, slices.Max(top))
		c.addStack(c.columnEdges(r.timeline, end, len(top)), classes, rows)
		f.Panels = append(f.Panels, panel{Chart: c})
	}
	f.Half = true
	return f
}

// waitsFigure shows the distribution of waits by tier and by size.
func waitsFigure(rep report.Report) figure {
	f := figure{
		Title: "Queue wait times",
		Note: "Total time in the queue, before the first start and after preemptions or failures. Pending gangs count their wait so far. " +
			"Each bar is followed by the gang count, mean wait and 99th percentile.",
	}
	titles := []string{"no wait"}
	for i := 1; i < len(report.WaitBounds); i++ {
		titles = append(titles, "less than "+formatDuration(report.WaitBounds[i]))
	}
	titles = append(titles, "longer")
	var classes []string
	for i, t := range titles {
		class := fmt.Sprint("w", i)
		classes = append(classes, class)
		f.Legend = append(f.Legend, legendEntry{class, t, false})
	}
	b := newBars("Wait times by tier and size", fullWidth, 150, 270)
	for n, rows := range [][]report.Row{rep.ByTier, rep.BySize} {
		if n > 0 {
			b.Height += 10
		}
		for _, row := range rows {
			if row.Gangs == 0 {
				continue
			}
			shares := make([]float64, len(row.WaitCounts))
			for i, count := range row.WaitCounts {
				shares[i] = float64(count) / float64(row.Gangs)
			}
			note := fmt.Sprintf("%s · mean %s · p99 %s", formatNumber(float64(row.Gangs)), formatSeconds(row.Wait.Mean), formatSeconds(row.Wait.P99))
			b.addRow(row.Class, note, false, shares, classes, titles, true)
		}
	}
	f.Panels = []panel{{Bars: b}}
	return f
}

// sharesFigure shows each tenant's allocation and entitlement.
func (r *Recorder) sharesFigure() figure {
	end := r.now
	f := figure{
		Title: "Shares and entitlements",
		Note: "Each tenant's allocation and entitlement: its weighted max-min share of healthy GPUs, given the demand of all tenants. " +
			"Allocation above the entitlement is capacity that other tenants do not need or cannot reclaim yet.",
		Legend: []legendEntry{{"held", "held", false}, {"limit", "entitlement", true}},
		Half:   true,
	}
	for _, s := range r.entitlements() {
		account := s.account
		held := s.held
		entitled := s.entitled
		title := s.account.Name
		if s.kind != "tenant" {
			title = s.kind + " " + title
		}
		c := newChart("GPUs allocated to "+s.kind+" "+account.Name+" and its entitlement over time", "GPUs", halfWidth, 150, end, max(slices.Max(held), slices.Max(entitled)))
		edges := c.columnEdges(r.timeline, end, len(held))
		c.addStack(edges, []string{"held"}, [][]float64{held})
		c.addLine("limit", edges, entitled)
		note := fmt.Sprintf("on average %s allocated, %s entitled; weight %s", formatShort(r.mean(held)), formatShort(r.mean(entitled)), formatNumber(account.Weight))
		if account.Guaranteed > 0 {
			note += fmt.Sprintf(", %d guaranteed", account.Guaranteed)
		}
		if account.MaxGPUs > 0 {
			note += fmt.Sprintf(", at most %d", account.MaxGPUs)
		}
		if account.Organization != "" {
			note += " in " + account.Organization
		}
		f.Panels = append(f.Panels, panel{Title: title, Note: note, Chart: c})
	}
	return f
}

// mean returns the time-weighted mean of a series over the simulation.
func (r *Recorder) mean(averages []float64) float64 {
	total := 0.0
	for i, v := range averages {
		total += v * r.timeline.coveredSeconds(i, r.now)
	}
	if r.now == 0 {
		return 0
	}
	return total / r.now.Seconds()
}

// cellLevels lists the colors of the heat map. A cell gets the first level whose limit is above the allocated
// fraction of its GPUs.
var cellLevels = []struct {
	class, text string
	below       float64
}{
	{"m0", "idle", 0.02}, {"m1", "to 25 %", 0.25}, {"m2", "to 50 %", 0.5}, {"m3", "to 75 %", 0.75}, {"m4", "to 98 %", 0.98}, {"m5", "full", 2},
}

const unhealthyClass = "mx"

// topologyFigure shows a heat map of allocation, with a row for each group of nodes and a column for each time.
func (r *Recorder) topologyFigure() figure {
	end := r.now
	rows := r.nodeGroups.rows
	rowHeight := min(max(420/float64(len(rows)), 5), 18)
	c := newChart("GPU allocation by topology position over time", "", fullWidth, 22+24+rowHeight*float64(len(rows)), end, 1)
	c.YTicks = nil
	c.RowHeight = rowHeight
	c.Left = 120
	c.Bottom = c.Top + rowHeight*float64(len(rows))
	c.x.from = c.Left
	c.setTimeTicks(end)
	paths := make(map[string]*path)
	edges := c.columnEdges(r.timeline, end, r.timeline.usedColumns(end))
	for i, p := range rows {
		y := c.Top + rowHeight*(float64(i)+0.5)
		r.drawAllocation(p, edges, y, paths)
		r.drawFailures(p, edges, y, paths)
	}
	f := figure{
		Title: "The cluster over time",
		Note:  fmt.Sprintf("Each row is %s, in topology order; lines separate domains. Stronger colour means more GPUs allocated.", r.nodeGroups.kind),
	}
	for _, cell := range cellLevels {
		f.Legend = append(f.Legend, legendEntry{cell.class, cell.text, false})
		if p := paths[cell.class]; p != nil {
			c.Cells = append(c.Cells, shape{cell.class, p.text()})
		}
	}
	if p := paths[unhealthyClass]; p != nil {
		c.Cells = append(c.Cells, shape{unhealthyClass, p.text()})
		f.Legend = append(f.Legend, legendEntry{unhealthyClass, "node or GPU failure, or at least half unhealthy", false})
	}
	c.labelRows(rows, rowHeight)
	f.Panels = []panel{{Chart: c}}
	return f
}

// drawAllocation draws a row of the heat map, with one stroke for each run of columns of the same class. paths holds
// the path of each CSS class.
func (r *Recorder) drawAllocation(row *nodeGroup, edges []float64, y float64, paths map[string]*path) {
	held := row.heldGPUs.averages(r.now)
	usable := row.usableGPUs.averages(r.now)
	class := func(i int) string {
		if usable[i] <= row.gpus/2 {
			return unhealthyClass
		}
		for _, c := range cellLevels {
			if held[i]/row.gpus < c.below {
				return c.class
			}
		}
		return cellLevels[len(cellLevels)-1].class
	}
	for from := 0; from < len(held); {
		to := from + 1
		for to < len(held) && class(to) == class(from) {
			to++
		}
		if paths[class(from)] == nil {
			paths[class(from)] = newPath()
		}
		stroke := paths[class(from)]
		stroke.flush()
		stroke.move(edges[from], y)
		stroke.horizontal(edges[to])
		from = to
	}
}

// failureWidth is the minimum width of a failure's mark.
const failureWidth = 3

// drawFailures marks the columns in which a node or GPU of a row failed, however briefly. drawAllocation shows only
// failures that last for half of a column, which few do in a long simulation.
func (r *Recorder) drawFailures(row *nodeGroup, edges []float64, y float64, paths map[string]*path) {
	failed := make([]bool, len(edges)-1)
	for _, e := range r.scenario.Events {
		if (e.Kind == config.NodeDown || e.Kind == config.GPUBad) && r.nodeGroups.byNode[e.Node] == row && e.At <= r.now {
			failed[min(r.timeline.column(e.At), len(failed)-1)] = true
		}
	}
	for from := 0; from < len(failed); from++ {
		if !failed[from] {
			continue
		}
		to := from + 1
		for to < len(failed) && failed[to] {
			to++
		}
		if paths[unhealthyClass] == nil {
			paths[unhealthyClass] = newPath()
		}
		stroke := paths[unhealthyClass]
		stroke.flush()
		stroke.move(min(edges[from], edges[len(failed)]-failureWidth), y)
		stroke.horizontal(max(edges[to], stroke.x+failureWidth))
		from = to
	}
}

// labelRows labels the heat map's domains, or its rows if all are in one domain.
func (c *chart) labelRows(rows []*nodeGroup, rowHeight float64) {
	const minGap = 13 // the minimum distance at which labels do not overlap
	lastY := c.Top - minGap
	for i, row := range rows {
		name := row.name
		if rows[0].domain != rows[len(rows)-1].domain && len(rows) > 1 {
			if i > 0 && row.domain == rows[i-1].domain {
				continue
			}
			name = row.domain[strings.LastIndexByte(row.domain, '\x00')+1:]
			if i > 0 {
				c.Marks = append(c.Marks, roundToTenth(c.Top+rowHeight*float64(i)))
			}
		}
		if y := c.Top + rowHeight*(float64(i)+0.5); y-lastY >= minGap {
			c.YTicks = append(c.YTicks, tick{At: roundToTenth(y), Label: truncateLabel(name, c.Left-8)})
			lastY = y
		}
	}
}

// lostWorkFigure shows the work that had to be repeated, and the breakdown of all GPU time.
func (r *Recorder) lostWorkFigure() figure {
	end := r.now
	f := figure{Title: "Lost work", Note: "Cumulative run time that had to be repeated, by cause.", Half: true}
	causes := slices.Sorted(maps.Keys(r.lostGPUSeconds))
	var rows [][]float64
	var classes []string
	top := make([]float64, r.timeline.usedColumns(end))
	for i, cause := range causes {
		row := r.lostGPUSeconds[cause].cumulative(end)
		for i := range row {
			row[i] /= 3600
		}
		rows = append(rows, row)
		classes = append(classes, seriesClass(i+3))
		top = sumSeries(top, row)
		f.Legend = append(f.Legend, legendEntry{seriesClass(i + 3), causeText(cause), false})
	}
	c := newChart("GPU-hours lost so far, by cause, over time", "GPU-h", halfWidth, 190, end, slices.Max(top))
	c.addStack(c.columnEdges(r.timeline, end, len(top)), classes, rows)
	lost := panel{Title: "Lost so far", Chart: c}
	if len(causes) == 0 {
		lost = panel{Title: "Nothing was lost"}
	}
	f.Panels = []panel{lost, {Title: "Where the GPU time went", Bars: r.gpuTimeBars()}}
	return f
}

func causeText(c scheduler.Cause) string {
	return strings.NewReplacer("_", " ", "gpu", "GPU").Replace(string(c))
}

// gpuTimeBars shows the GPU time by category.
func (r *Recorder) gpuTimeBars() *bars {
	g := r.summary.GPUSeconds
	held := g.Useful + g.Lost + g.Wasted + g.Loading + g.Saving
	b := newBars("GPU time by category", halfWidth, 160, 150)
	for _, row := range []struct {
		name  string
		of    float64
		class string
	}{
		{"useful", float64(g.Useful), "good"}, {"lost", float64(g.Lost), "bad"}, {"failed gangs", float64(g.Wasted), "bad"},
		{"loading", float64(g.Loading), "grey"}, {"saving", float64(g.Saving), "grey"},
		{"idle, gangs pending", float64(g.IdleWhilePending), "grey"}, {"idle, queue empty", float64(g.Capacity - held - g.IdleWhilePending), "grey"},
	} {
		share := max(row.of, 0) / max(float64(g.Capacity), 1e-9)
		b.addRow(row.name, fmt.Sprintf("%s · %s GPU-h", formatPercent(share), formatShort(max(row.of, 0)/3600)), false, []float64{share}, []string{row.class}, nil, false)
	}
	return b
}

// comparisonFigure compares the policies, with one chart for each metric.
func comparisonFigure(reports []report.Report) figure {
	f := figure{Title: "Policies side by side", Note: "The same input, tiers, caps, estimates and failures. Shorter is better unless noted.", Half: true}
	for _, p := range report.Policies() {
		f.Terms = append(f.Terms, term{p.Name, p.Text})
	}
	for _, m := range metrics(reports) {
		highest := 0.0
		for _, r := range reports {
			highest = max(highest, m.value(r))
		}
		b := newBars(m.title+", by policy", halfWidth, 130, 110)
		for _, r := range reports {
			class := "grey"
			if r.Policy == report.DefaultPolicy {
				class = "good"
			}
			b.addRow(r.Policy, m.text(m.value(r)), r.Policy == report.DefaultPolicy, []float64{m.value(r) / max(highest, 1e-9)}, []string{class}, nil, false)
		}
		f.Panels = append(f.Panels, panel{Title: m.title, Bars: b})
	}
	return f
}

// metric is a value by which comparisonFigure compares policies.
type metric struct {
	title string
	value func(report.Report) float64
	text  func(float64) string
}

func metrics(reports []report.Report) []metric {
	out := []metric{
		{"Goodput (longer is better)", func(r report.Report) float64 { return r.Goodput }, formatPercent},
		{"Work per GPU-hour (longer is better)", func(r report.Report) float64 { return r.WorkPerGPUHour }, formatPercent},
		{"Warm starts (longer is better)", func(r report.Report) float64 { return r.All.WarmShare }, formatPercent},
		{"Delay, mean", func(r report.Report) float64 { return r.All.Delay.Mean }, formatSeconds},
		{"Delay, p99", func(r report.Report) float64 { return r.All.Delay.P99 }, formatSeconds},
		{"Bounded slowdown, mean", func(r report.Report) float64 { return r.All.Slowdown.Mean }, formatShort},
	}
	if len(reports[0].ByTier) > 1 {
		out = append(out, metric{"Time to first step of " + reports[0].ByTier[0].Class + ", mean", func(r report.Report) float64 { return r.ByTier[0].FirstStep.Mean }, formatSeconds})
	}
	return append(out,
		metric{fmt.Sprintf("Longest wait of %d-GPU gangs", reports[0].Widest.GPUs), func(r report.Report) float64 { return r.Widest.Wait }, formatSeconds},
		metric{"Lost and loading, GPU-hours", func(r report.Report) float64 { return (r.All.Lost + r.All.Loading) / 3600 }, formatShort})
}

// tile is a headline number at the top of the page.
type tile struct{ Name, Value, Note string }

func (r *Recorder) tiles(rep report.Report) []tile {
	unfinished := "all finished"
	if rep.All.Unfinished > 0 {
		unfinished = formatNumber(float64(rep.All.Unfinished)) + " unfinished"
	}
	stopped := "gangs stopped for others"
	if rep.Moves > 0 {
		stopped = formatNumber(float64(rep.Moves)) + " of them to move a gang"
	}
	return []tile{
		{"Gangs", formatNumber(float64(rep.All.Gangs)), unfinished},
		{"GPU time allocated", formatPercent(rep.Utilization), "of healthy GPU time"},
		{"Goodput", formatPercent(rep.Goodput), "of healthy GPU time"},
		{"Warm starts", formatPercent(rep.All.WarmShare), "of " + formatNumber(float64(rep.All.Starts)) + " starts"},
		{"Time to first step, mean", formatSeconds(rep.All.FirstStep.Mean), "median " + formatSeconds(rep.All.FirstStep.P50)},
		{"Delay, mean", formatSeconds(rep.All.Delay.Mean), "p99 " + formatSeconds(rep.All.Delay.P99)},
		{"Slowdown, mean", formatShort(rep.All.Slowdown.Mean), "bounded"},
		{"Preemptions", formatNumber(float64(rep.Preemptions)), stopped},
	}
}

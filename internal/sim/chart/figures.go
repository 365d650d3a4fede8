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
	Half        bool // two panels per row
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

// series returns the CSS class of the ith series color.
func series(i int) string { return fmt.Sprint("s", i%8) }

// usageFigure shows the allocated GPUs by tier.
func (r *Recorder) usageFigure() figure {
	end := r.at
	capacity := r.capacity.averages(end)
	c := newChart("Allocated GPUs by tier over time", "GPUs", fullWidth, 250, end, slices.Max(capacity))
	steps := c.steps(r.timeline, end, len(capacity))
	f := figure{
		Title: "GPUs in use",
		Note:  "GPUs allocated to each tier. The line shows healthy capacity; the gap below it is idle.",
	}
	var rows [][]float64
	var classes []string
	for _, t := range r.tiers {
		rows = append(rows, t.held.averages(end))
		classes = append(classes, t.class)
		f.Legend = append(f.Legend, legendEntry{t.class, t.name, false})
	}
	c.stack(steps, classes, rows)
	c.line("limit", steps, capacity)
	f.Legend = append(f.Legend, legendEntry{"limit", "healthy", true})
	f.Panels = []panel{{Chart: c}}
	return f
}

// queueFigure shows the pending gangs by tier.
func (r *Recorder) queueFigure() figure {
	end := r.at
	f := figure{Title: "Queue depth", Note: "Pending gangs by tier, including requeued gangs, and the GPUs that they request."}
	var classes []string
	for _, t := range r.tiers {
		classes = append(classes, t.class)
		f.Legend = append(f.Legend, legendEntry{t.class, t.name, false})
	}
	for _, p := range []struct {
		unit string
		of   func(*group) *gauge
	}{{"gangs", func(g *group) *gauge { return g.waiting }}, {"GPUs", func(g *group) *gauge { return g.wanted }}} {
		var rows [][]float64
		top := make([]float64, r.timeline.used(end))
		for _, t := range r.tiers {
			row := p.of(t).averages(end)
			rows = append(rows, row)
			top = sum(top, row)
		}
		c := newChart("Queue depth in "+p.unit+", by tier, over time", p.unit, halfWidth, 190, end, slices.Max(top))
		c.stack(c.steps(r.timeline, end, len(top)), classes, rows)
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
			note := fmt.Sprintf("%s · mean %s · p99 %s", formatNumber(float64(row.Gangs)), seconds(row.Wait.Mean), seconds(row.Wait.P99))
			b.row(row.Class, note, false, shares, classes, titles, true)
		}
	}
	f.Panels = []panel{{Bars: b}}
	return f
}

// sharesFigure shows each tenant's allocation and entitlement.
func (r *Recorder) sharesFigure() figure {
	end := r.at
	f := figure{
		Title: "Shares and entitlements",
		Note: "Each tenant's allocation and entitlement: its weighted max-min share of healthy GPUs, given the demand of all tenants. " +
			"Allocation above the entitlement is capacity that other tenants do not need or cannot reclaim yet.",
		Legend: []legendEntry{{"held", "held", false}, {"limit", "entitlement", true}},
		Half:   true,
	}
	for _, s := range r.entitlements() {
		t := s.account
		held := s.held
		entitled := s.entitled
		title := s.account.Name
		if s.kind != "tenant" {
			title = s.kind + " " + title
		}
		c := newChart("GPUs allocated to "+s.kind+" "+t.Name+" and its entitlement over time", "GPUs", halfWidth, 150, end, max(slices.Max(held), slices.Max(entitled)))
		steps := c.steps(r.timeline, end, len(held))
		c.stack(steps, []string{"held"}, [][]float64{held})
		c.line("limit", steps, entitled)
		note := fmt.Sprintf("on average %s allocated, %s entitled; weight %s", formatShort(r.mean(held)), formatShort(r.mean(entitled)), formatNumber(t.Weight))
		if t.Guaranteed > 0 {
			note += fmt.Sprintf(", %d guaranteed", t.Guaranteed)
		}
		if t.MaxGPUs > 0 {
			note += fmt.Sprintf(", at most %d", t.MaxGPUs)
		}
		if t.Organization != "" {
			note += " in " + t.Organization
		}
		f.Panels = append(f.Panels, panel{Title: title, Note: note, Chart: c})
	}
	return f
}

// mean returns the time-weighted mean of a series over the simulation.
func (r *Recorder) mean(averages []float64) float64 {
	total := 0.0
	for i, v := range averages {
		total += v * r.timeline.seconds(i, r.at)
	}
	if r.at == 0 {
		return 0
	}
	return total / r.at.Seconds()
}

// cells lists the CSS classes of the heat map's cells, by the allocated fraction.
var cells = []struct {
	class, text string
	below       float64
}{
	{"m0", "idle", 0.02}, {"m1", "to 25 %", 0.25}, {"m2", "to 50 %", 0.5}, {"m3", "to 75 %", 0.75}, {"m4", "to 98 %", 0.98}, {"m5", "full", 2},
}

const unhealthyClass = "mx"

// topologyFigure shows a heat map of allocation, with a row for each group of nodes and a column for each time.
func (r *Recorder) topologyFigure() figure {
	end := r.at
	rows := r.nodeGroups.rows
	rowHeight := min(max(420/float64(len(rows)), 5), 18)
	c := newChart("GPU allocation by topology position over time", "", fullWidth, 22+24+rowHeight*float64(len(rows)), end, 1)
	c.YTicks = nil
	c.RowHeight = rowHeight
	c.Left = 120
	c.Bottom = c.Top + rowHeight*float64(len(rows))
	c.x.from = c.Left
	c.timeAxis(end)
	paths := make(map[string]*path)
	steps := c.steps(r.timeline, end, r.timeline.used(end))
	for i, p := range rows {
		y := c.Top + rowHeight*(float64(i)+0.5)
		r.cells(p, steps, y, paths)
		r.failures(p, steps, y, paths)
	}
	f := figure{
		Title: "The cluster over time",
		Note:  fmt.Sprintf("Each row is %s, in topology order; lines separate domains. Stronger colour means more GPUs allocated.", r.nodeGroups.kind),
	}
	for _, cell := range cells {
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

// cells draws a row of the heat map, with one stroke for each run of columns of the same class.
func (r *Recorder) cells(p *nodeGroup, steps []float64, y float64, paths map[string]*path) {
	held, usable := p.held.averages(r.at), p.usable.averages(r.at)
	class := func(i int) string {
		if usable[i] <= p.gpus/2 {
			return unhealthyClass
		}
		for _, c := range cells {
			if held[i]/p.gpus < c.below {
				return c.class
			}
		}
		return cells[len(cells)-1].class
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
		stroke.move(steps[from], y)
		stroke.horizontal(steps[to])
		from = to
	}
}

// failureWidth is the minimum width of a failure's mark.
const failureWidth = 3

// failures marks the columns in which a node or GPU of a row failed, however briefly. In a long simulation, few
// failures last for half of a column, so they would otherwise be invisible.
func (r *Recorder) failures(p *nodeGroup, steps []float64, y float64, paths map[string]*path) {
	failed := make([]bool, len(steps)-1)
	for _, e := range r.scenario.Events {
		if (e.Kind == config.NodeDown || e.Kind == config.GPUBad) && r.nodeGroups.byNode[e.Node] == p && e.At <= r.at {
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
		stroke.move(min(steps[from], steps[len(failed)]-failureWidth), y)
		stroke.horizontal(max(steps[to], stroke.x+failureWidth))
		from = to
	}
}

// labelRows labels the heat map's domains, or its rows if all are in one domain.
func (c *chart) labelRows(rows []*nodeGroup, rowHeight float64) {
	const minGap = 13 // the minimum distance at which labels do not overlap
	last := c.Top - minGap
	for i, p := range rows {
		name := p.name
		if rows[0].domain != rows[len(rows)-1].domain && len(rows) > 1 {
			if i > 0 && p.domain == rows[i-1].domain {
				continue
			}
			name = p.domain[strings.LastIndexByte(p.domain, '\x00')+1:]
			if i > 0 {
				c.Marks = append(c.Marks, tenth(c.Top+rowHeight*float64(i)))
			}
		}
		if y := c.Top + rowHeight*(float64(i)+0.5); y-last >= minGap {
			c.YTicks = append(c.YTicks, tick{At: tenth(y), Label: truncateLabel(name, c.Left-8)})
			last = y
		}
	}
}

// lostWorkFigure shows the work that had to be repeated, and the breakdown of all GPU time.
func (r *Recorder) lostWorkFigure() figure {
	end := r.at
	f := figure{Title: "Lost work", Note: "Cumulative run time that had to be repeated, by cause.", Half: true}
	causes := slices.Sorted(maps.Keys(r.lost))
	var rows [][]float64
	var classes []string
	top := make([]float64, r.timeline.used(end))
	for i, cause := range causes {
		row := r.lost[cause].cumulative(end)
		for i := range row {
			row[i] /= 3600
		}
		rows = append(rows, row)
		classes = append(classes, series(i+3))
		top = sum(top, row)
		f.Legend = append(f.Legend, legendEntry{series(i + 3), causeText(cause), false})
	}
	c := newChart("GPU-hours lost so far, by cause, over time", "GPU-h", halfWidth, 190, end, slices.Max(top))
	c.stack(c.steps(r.timeline, end, len(top)), classes, rows)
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
		b.row(row.name, fmt.Sprintf("%s · %s GPU-h", percent(share), formatShort(max(row.of, 0)/3600)), false, []float64{share}, []string{row.class}, nil, false)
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
			b.row(r.Policy, m.text(m.value(r)), r.Policy == report.DefaultPolicy, []float64{m.value(r) / max(highest, 1e-9)}, []string{class}, nil, false)
		}
		f.Panels = append(f.Panels, panel{Title: m.title, Bars: b})
	}
	return f
}

type metric struct {
	title string
	value func(report.Report) float64
	text  func(float64) string
}

func metrics(reports []report.Report) []metric {
	out := []metric{
		{"Goodput (longer is better)", func(r report.Report) float64 { return r.Goodput }, percent},
		{"Work per GPU-hour (longer is better)", func(r report.Report) float64 { return r.WorkPerGPUHour }, percent},
		{"Warm starts (longer is better)", func(r report.Report) float64 { return r.All.WarmShare }, percent},
		{"Delay, mean", func(r report.Report) float64 { return r.All.Delay.Mean }, seconds},
		{"Delay, p99", func(r report.Report) float64 { return r.All.Delay.P99 }, seconds},
		{"Bounded slowdown, mean", func(r report.Report) float64 { return r.All.Slowdown.Mean }, formatShort},
	}
	if len(reports[0].ByTier) > 1 {
		out = append(out, metric{"Time to first step of " + reports[0].ByTier[0].Class + ", mean", func(r report.Report) float64 { return r.ByTier[0].FirstStep.Mean }, seconds})
	}
	return append(out,
		metric{fmt.Sprintf("Longest wait of %d-GPU gangs", reports[0].Widest.GPUs), func(r report.Report) float64 { return r.Widest.Wait }, seconds},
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
		{"GPU time allocated", percent(rep.Utilization), "of healthy GPU time"},
		{"Goodput", percent(rep.Goodput), "of healthy GPU time"},
		{"Warm starts", percent(rep.All.WarmShare), "of " + formatNumber(float64(rep.All.Starts)) + " starts"},
		{"Time to first step, mean", seconds(rep.All.FirstStep.Mean), "median " + seconds(rep.All.FirstStep.P50)},
		{"Delay, mean", seconds(rep.All.Delay.Mean), "p99 " + seconds(rep.All.Delay.P99)},
		{"Slowdown, mean", formatShort(rep.All.Slowdown.Mean), "bounded"},
		{"Preemptions", formatNumber(float64(rep.Preemptions)), stopped},
	}
}

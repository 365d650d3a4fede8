package chart

import (
	_ "embed"
	"fmt"
	"html/template"
	"io"

	"github.com/gangd/gangd/internal/sim/report"
)

//go:embed page.html
var pageSource string

var pageTemplate = template.Must(template.New("page").Parse(pageSource))

// page is the data of page.html, which refers to its fields by name.
type page struct {
	Title, Subtitle string
	Tiles           []tile
	Words           string // Words is the text that defines the terms in the tiles.
	Figures         []figure
	Classes         []string // Classes lists the CSS classes of all colors.
}

// colorClasses returns the CSS classes of all colors. The page has style rules for each of them.
func colorClasses() []string {
	out := []string{"held", "limit", "good", "bad", "grey", unhealthyClass}
	for i := range 8 {
		out = append(out, seriesClass(i), fmt.Sprint("w", i))
	}
	for _, c := range cellLevels {
		out = append(out, c.class)
	}
	return out
}

// Write renders the recorded simulation and its report. If all has the reports of several policies on the same input,
// the page also compares them. All simulations must have finished.
func (r *Recorder) Write(out io.Writer, title string, simulated report.Report, all []report.Report) error {
	if r.summary == nil {
		return fmt.Errorf("draw %s: the simulation has not finished", title)
	}
	gpus := 0
	for _, n := range r.scenario.Nodes {
		gpus += len(n.GPUs)
	}
	p := page{
		Title: title,
		Subtitle: fmt.Sprintf("%s of virtual time on %s GPUs in %s nodes, under the policy %s", formatDuration(r.now), formatNumber(float64(gpus)),
			formatNumber(float64(len(r.scenario.Nodes))), simulated.Policy),
		Tiles: r.tiles(simulated), Classes: colorClasses(),
		Words: "Goodput is the GPU time that gangs spend running, less work that must be repeated, as a share of all GPU time. " +
			"Delay is the time from submission to completion, minus the run time on an idle cluster. Slowdown is the time from submission " +
			"to completion, divided by that run time or 10 s, whichever is longer.",
	}
	if len(all) > 1 {
		p.Figures = append(p.Figures, comparisonFigure(all))
	}
	p.Figures = append(p.Figures, startsFigure(simulated), r.usageFigure(), r.queueFigure(), waitsFigure(simulated), r.sharesFigure(), r.topologyFigure(), r.lostWorkFigure())
	if err := pageTemplate.Execute(out, p); err != nil {
		return fmt.Errorf("draw %s: %w", title, err)
	}
	return nil
}

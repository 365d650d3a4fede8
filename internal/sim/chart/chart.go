package chart

import (
	"math"
	"strconv"
	"time"
)

// chart is a time series chart, in the units of its viewBox. page.html refers to its exported fields and methods by name.
type chart struct {
	Label          string // alternative text for screen readers
	Width, Height  float64
	Left, Right    float64 // edges of the plot
	Top, Bottom    float64
	Unit           string // the unit of the y axis
	XTicks, YTicks []tick
	Areas, Lines   []shape
	// Cells holds the cells of a heat map, drawn as strokes of width RowHeight.
	Cells     []shape
	RowHeight float64
	// Marks holds the y positions of the lines that separate a heat map's domains.
	Marks []float64
	x, y  scale
}

// shape is an SVG path with the CSS class of its color.
type shape struct{ Class, Path string }

// newChart returns a chart with a time axis from 0 to end, and a y axis that covers highest.
func newChart(label, unit string, width, height float64, end time.Duration, highest float64) *chart {
	c := &chart{Label: label, Unit: unit, Width: width, Height: height, Left: 56, Right: width - 14, Top: 22, Bottom: height - 24}
	c.x = scale{0, max(end.Seconds(), 1e-3), c.Left, c.Right}
	c.timeAxis(end)
	up := numberTicks(highest, max(int(height/50), 2))
	c.y = scale{0, up[len(up)-1], c.Bottom, c.Top}
	for _, v := range up {
		c.YTicks = append(c.YTicks, tick{At: tenth(c.y.at(v)), Label: formatNumber(v)})
	}
	return c
}

// timeAxis sets the ticks of the time axis.
func (c *chart) timeAxis(end time.Duration) {
	const labelWidth = 80 // the width of a label
	c.XTicks = nil
	for _, t := range timeTicks(end, int((c.Right-c.Left)/labelWidth)) {
		k := tick{At: tenth(c.x.at(t.Seconds())), Label: formatDuration(t), Anchor: "middle"}
		if k.At+labelWidth/2-14 > c.Width { // otherwise the label would be cut off
			k.Anchor = "end"
		}
		c.XTicks = append(c.XTicks, k)
	}
}

// YLabelX returns the x position at which the y axis labels end.
func (c *chart) YLabelX() float64 { return c.Left - 8 }

// XLabelY returns the baseline of the time axis labels.
func (c *chart) XLabelY() float64 { return c.Bottom + 17 }

// steps returns the x positions of the boundaries of n columns.
func (c *chart) steps(on *timeline, end time.Duration, n int) []float64 {
	out := make([]float64, n+1)
	for i := range out {
		out[i] = c.x.at(min(time.Duration(i)*on.width, end).Seconds())
	}
	return out
}

// area fills the area between two series.
func (c *chart) area(class string, steps, low, high []float64) {
	p := newPath()
	p.move(steps[0], c.y.at(low[0]))
	for i, v := range high {
		p.vertical(c.y.at(v))
		p.horizontal(steps[i+1])
	}
	for i := len(low) - 1; i >= 0; i-- {
		p.vertical(c.y.at(low[i]))
		p.horizontal(steps[i])
	}
	c.Areas = append(c.Areas, shape{class, p.close()})
}

// line draws a series as a step line.
func (c *chart) line(class string, steps, values []float64) {
	p := newPath()
	p.move(steps[0], c.y.at(values[0]))
	for i, v := range values {
		p.vertical(c.y.at(v))
		p.horizontal(steps[i+1])
	}
	c.Lines = append(c.Lines, shape{class, p.text()})
}

// stack draws series as stacked areas, the first at the bottom.
func (c *chart) stack(steps []float64, classes []string, rows [][]float64) {
	low := make([]float64, len(steps)-1)
	for i, row := range rows {
		high := sum(low, row)
		c.area(classes[i], steps, low, high)
		low = high
	}
}

// path builds the d attribute of an SVG path from horizontal and vertical segments, rounded to a tenth. It merges
// consecutive horizontal segments and omits empty ones.
type path struct {
	buf      []byte
	x, y     float64
	writtenX float64 // the last x that was written to buf
}

func newPath() *path { return &path{} }

func (p *path) write(command byte, v float64) {
	p.buf = append(p.buf, command)
	p.buf = strconv.AppendFloat(p.buf, v, 'f', -1, 64)
}

func tenth(v float64) float64 { return math.Round(v*10) / 10 }

func (p *path) move(x, y float64) {
	p.x = tenth(x)
	p.y = tenth(y)
	p.writtenX = p.x
	p.write('M', p.x)
	p.write(' ', p.y)
}

func (p *path) horizontal(x float64) { p.x = tenth(x) }

func (p *path) vertical(y float64) {
	y = tenth(y)
	if y != p.y {
		p.flush()
		p.y = y
		p.write('V', y)
	}
}

func (p *path) flush() {
	if p.x != p.writtenX {
		p.writtenX = p.x
		p.write('H', p.x)
	}
}

func (p *path) text() string {
	p.flush()
	return string(p.buf)
}

func (p *path) close() string { return p.text() + "Z" }

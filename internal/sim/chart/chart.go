package chart

import (
	"math"
	"strconv"
	"time"
)

// chart is a time series chart, in the units of its viewBox. page.html refers to its exported fields and methods by name.
type chart struct {
	Label          string // Label is the alternative text for screen readers.
	Width, Height  float64
	Left, Right    float64 // Left, Right, Top and Bottom are the edges of the plot area.
	Top, Bottom    float64
	Unit           string // Unit is the unit of the y axis.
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
	c.setTimeTicks(end)
	yValues := numberTicks(highest, max(int(height/50), 2))
	c.y = scale{0, yValues[len(yValues)-1], c.Bottom, c.Top}
	for _, v := range yValues {
		c.YTicks = append(c.YTicks, tick{At: roundToTenth(c.y.at(v)), Label: formatNumber(v)})
	}
	return c
}

// setTimeTicks sets the ticks of the time axis, which runs from 0 to end.
func (c *chart) setTimeTicks(end time.Duration) {
	const labelWidth = 80 // in viewBox units
	c.XTicks = nil
	for _, t := range timeTicks(end, int((c.Right-c.Left)/labelWidth)) {
		mark := tick{At: roundToTenth(c.x.at(t.Seconds())), Label: formatDuration(t), Anchor: "middle"}
		if mark.At+labelWidth/2-14 > c.Width { // otherwise the label would be cut off
			mark.Anchor = "end"
		}
		c.XTicks = append(c.XTicks, mark)
	}
}

// YLabelX returns the x position at which the y axis labels end.
func (c *chart) YLabelX() float64 { return c.Left - 8 }

// XLabelY returns the baseline of the time axis labels.
func (c *chart) XLabelY() float64 { return c.Bottom + 17 }

// columnEdges returns the x positions of the n+1 boundaries of the first n columns of a timeline.
func (c *chart) columnEdges(axis *timeline, end time.Duration, n int) []float64 {
	out := make([]float64, n+1)
	for i := range out {
		out[i] = c.x.at(min(time.Duration(i)*axis.width, end).Seconds())
	}
	return out
}

// addArea fills the area between the series low and high.
func (c *chart) addArea(class string, edges, low, high []float64) {
	p := newPath()
	p.move(edges[0], c.y.at(low[0]))
	for i, v := range high {
		p.vertical(c.y.at(v))
		p.horizontal(edges[i+1])
	}
	for i := len(low) - 1; i >= 0; i-- {
		p.vertical(c.y.at(low[i]))
		p.horizontal(edges[i])
	}
	c.Areas = append(c.Areas, shape{class, p.close()})
}

// addLine draws a series as a step line.
func (c *chart) addLine(class string, edges, values []float64) {
	p := newPath()
	p.move(edges[0], c.y.at(values[0]))
	for i, v := range values {
		p.vertical(c.y.at(v))
		p.horizontal(edges[i+1])
	}
	c.Lines = append(c.Lines, shape{class, p.text()})
}

// addStack draws each of rows as an area on top of the previous one. classes holds the areas' CSS classes.
func (c *chart) addStack(edges []float64, classes []string, rows [][]float64) {
	low := make([]float64, len(edges)-1)
	for i, row := range rows {
		high := sumSeries(low, row)
		c.addArea(classes[i], edges, low, high)
		low = high
	}
}

// path builds the d attribute of an SVG path from horizontal and vertical segments. It rounds coordinates to one
// decimal place, merges consecutive horizontal segments, and omits empty segments.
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

func roundToTenth(v float64) float64 { return math.Round(v*10) / 10 }

func (p *path) move(x, y float64) {
	p.x = roundToTenth(x)
	p.y = roundToTenth(y)
	p.writtenX = p.x
	p.write('M', p.x)
	p.write(' ', p.y)
}

func (p *path) horizontal(x float64) { p.x = roundToTenth(x) }

func (p *path) vertical(y float64) {
	y = roundToTenth(y)
	if y != p.y {
		p.flush()
		p.y = y
		p.write('V', y)
	}
}

// flush writes the pending horizontal segment, if there is one.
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

// close returns the path as a closed outline.
func (p *path) close() string { return p.text() + "Z" }

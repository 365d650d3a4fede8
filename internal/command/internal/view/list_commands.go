package view

import (
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/gang"
)

// The widths of a list's Command column, in characters.
const (
	minCommandWidth = 16
	// pipedCommandWidth applies if the output is not a terminal.
	pipedCommandWidth = 60
	// sharedCommandWidth is what the column keeps before it leaves room for the columns to its right.
	sharedCommandWidth = 24
)

// describedText returns a gang's command line, followed by its labels in brackets.
func describedText(g client.Gang) string {
	text := CommandText(g.Command, g.Args)
	var labels []string
	for _, key := range slices.Sorted(maps.Keys(g.Labels)) {
		labels = append(labels, "["+key+"="+g.Labels[key]+"]")
	}
	return strings.TrimSpace(text + " " + strings.Join(labels, " "))
}

// abbreviateCommands shortens the Command column of a list, in which rows[i+1] shows gangs[i]. If a terminal is too
// narrow, it also empties the columns Tier and Tenant, where all gangs have the same value.
func abbreviateCommands(t *terminal.Terminal, rows [][]string, gangs []client.Gang) {
	column := slices.Index(rows[0], "Command")
	needed := tableWidth(rows, column, column+1)
	if needed == 0 {
		return
	}
	width := pipedCommandWidth
	if t.Live && t.Width() > 0 {
		if tableWidth(rows, 0, len(rows[0])) > t.Width() {
			clearIfUniform(rows, "Tier")
			clearIfUniform(rows, "Tenant")
		}
		available := t.Width() - tableWidth(rows, 0, column)
		rest := tableWidth(rows, column+1, len(rows[0]))
		width = max(minCommandWidth, available-rest, available/2, min(available, sharedCommandWidth))
		if rest > 0 {
			width -= len(omitted) // Terminal.Fit may end the line with this mark
		}
	}
	lines := make([]commandLine, len(gangs))
	for i, g := range gangs {
		lines[i] = newCommandLine(gang.ID(GroupID(g)).Name(), rows[i+1][column])
	}
	a := newAbbreviator(lines)
	for i, line := range lines {
		if utf8.RuneCountInString(rows[i+1][column]) > width {
			rows[i+1][column] = a.abbreviate(line, width)
		}
	}
}

// tableWidth returns the width of the columns in the range [from, to), with a gap after each one that is not empty.
func tableWidth(rows [][]string, from, to int) int {
	total := 0
	for column := from; column < to; column++ {
		width := 0
		for _, row := range rows[1:] {
			width = max(width, utf8.RuneCountInString(row[column]))
		}
		if width > 0 {
			total += max(width, len(rows[0][column])) + len(display.ColumnGap)
		}
	}
	return total
}

// clearIfUniform empties a column, so that it is omitted, if it has the same value in all rows.
func clearIfUniform(rows [][]string, title string) {
	column := slices.Index(rows[0], title)
	if slices.ContainsFunc(rows[1:], func(row []string) bool { return row[column] != rows[1][column] }) {
		return
	}
	for _, row := range rows[1:] {
		row[column] = ""
	}
}

package view

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/gang"
)

// GroupID returns the ID of a gang's array, or the gang's own ID if it is not in one.
func GroupID(g client.Gang) string {
	if g.Array != nil {
		return g.Array.ID
	}
	return g.ID
}

// FirstOfGroups returns the gangs with each array reduced to its first element. An array's elements must be adjacent.
func FirstOfGroups(gangs []client.Gang) []client.Gang {
	return slices.CompactFunc(slices.Clone(gangs), func(a, b client.Gang) bool { return GroupID(a) == GroupID(b) })
}

// CountsText lists how many elements of an array are in each state.
func CountsText(a client.Array) string {
	var parts []string
	for _, row := range gang.Transitions() {
		if n := a.Counts[string(row.From)]; n > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", n, row.From))
		}
	}
	return strings.Join(parts, ", ")
}

// ArraySizeText formats an array's size, with its limit on parallel elements.
func ArraySizeText(size, maxParallel int) string {
	if maxParallel == 0 {
		return strconv.Itoa(size)
	}
	return fmt.Sprintf("%d, at most %d at a time", size, maxParallel)
}

// ShowArray prints an array and its elements.
func ShowArray(ctx context.Context, t *terminal.Terminal, c *client.Client, a *client.Array, asJSON bool) error {
	if asJSON {
		t.PrintJSON(a)
		return nil
	}
	first, err := c.Gang(ctx, a.Gangs[0].ID) // an array lists its elements without their specifications
	if err != nil {
		return err
	}
	fmt.Fprintln(t.Out, display.KeyValues(slices.Concat([][2]string{
		{"Array", a.ID}, {"State", fmt.Sprintf("%s (%s)", a.State, CountsText(*a))}, {"Size", ArraySizeText(a.Size, a.MaxParallel)},
	}, ProvenanceFields(first), [][2]string{
		{"Tier", first.Tier}, {"Tenant", first.Tenant},
		{"Template", first.Template}, {"GPUs each", strconv.Itoa(first.GPUs)},
		{"Accepted", t.PastTime(first.Accepted)}, {"Not succeeded", UnsuccessfulIndexes(*a)},
	})))
	rows := [][]string{{"Index", "ID", "State", "Step", "Run time", "Reason"}}
	for _, g := range a.Gangs {
		rows = append(rows, []string{strconv.Itoa(g.Array.Index), g.ID, StateText(g), StepText(g.Progress), RunText(t, g), whyText(g)})
	}
	t.Section("Elements", t.Fit(display.Table(rows)))
	t.Section("Output", ArrayOutputNote(*a))
	return nil
}

// UnsuccessfulIndexes lists the failed and cancelled elements in the syntax of the array attribute.
func UnsuccessfulIndexes(a client.Array) string {
	var indexes []int
	for _, g := range a.Gangs {
		if g.State == client.Failed || g.State == client.Cancelled {
			indexes = append(indexes, g.Array.Index)
		}
	}
	return display.Ranges(indexes)
}

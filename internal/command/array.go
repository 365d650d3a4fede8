package command

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// gangsOf returns the target's gang, or the elements of its array.
func gangsOf(ctx context.Context, c *client.Client, found target) ([]client.Gang, error) {
	if found.array != nil {
		return found.array.Gangs, nil
	}
	id, err := found.gang()
	if err != nil {
		return nil, err
	}
	g, err := c.Gang(ctx, id)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", id, err)
	}
	return []client.Gang{g}, nil
}

// groupID names a gang's array or, without one, the gang.
func groupID(g client.Gang) string {
	if g.Array != nil {
		return g.Array.ID
	}
	return g.ID
}

// firstOfGroups keeps one gang of each array of a submission.
func firstOfGroups(gangs []client.Gang) []client.Gang {
	return slices.CompactFunc(slices.Clone(gangs), func(a, b client.Gang) bool { return groupID(a) == groupID(b) })
}

func countsText(a client.Array) string {
	var parts []string
	for _, row := range gang.Transitions() {
		if n := a.Counts[string(row.From)]; n > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", n, row.From))
		}
	}
	return strings.Join(parts, ", ")
}

func arraySizeText(size, maxParallel int) string {
	if maxParallel == 0 {
		return strconv.Itoa(size)
	}
	return fmt.Sprintf("%d, at most %d at a time", size, maxParallel)
}

func (t *terminal) showArray(a *client.Array, asJSON bool) {
	if asJSON {
		t.printJSON(a)
		return
	}
	first := a.Gangs[0]
	fmt.Fprintln(t.out, keyValues([][2]string{
		{"Array", a.ID}, {"State", fmt.Sprintf("%s (%s)", a.State, countsText(*a))}, {"Size", arraySizeText(a.Size, a.MaxParallel)},
		{"Tier", first.Tier}, {"Tenant", first.Tenant}, {"Submitter", submitterText(first)},
		{"Template", first.Template}, {"GPUs each", strconv.Itoa(first.GPUs)},
		{"Accepted", t.moment(first.Accepted)}, {"Not succeeded", unsuccessfulIndexes(*a)},
	}))
	rows := [][]string{{"Index", "ID", "State", "Step", "Run time", "Reason"}}
	for _, g := range a.Gangs {
		rows = append(rows, []string{strconv.Itoa(g.Array.Index), g.ID, stateText(g), stepText(g.Progress), t.runText(g), whyText(g)})
	}
	t.section("Elements", t.fit(table(rows)))
	t.section("Output", arrayOutputNote(*a))
}

// unsuccessfulIndexes lists the failed and cancelled elements in the syntax of the array attribute.
func unsuccessfulIndexes(a client.Array) string {
	var indexes []int
	for _, g := range a.Gangs {
		if g.State == client.Failed || g.State == client.Cancelled {
			indexes = append(indexes, g.Array.Index)
		}
	}
	return ranges(indexes)
}

// arrayChange is a client method that changes a whole array.
type arrayChange func(c *client.Client, ctx context.Context, id string) (client.Array, error)

// changeArray handles the command unless prefix names something other than an array.
func (t *terminal) changeArray(ctx context.Context, c *client.Client, prefix string, change arrayChange, done string, asJSON bool) (code int, handled bool) {
	a, err := findArray(ctx, c, prefix)
	if a != nil {
		if a.State.Terminal() {
			done = "had already finished"
		}
		*a, err = change(c, ctx, a.ID)
	}
	switch {
	case err != nil:
		return t.fail(ctx, err), true
	case a == nil:
		return exitOK, false
	case asJSON:
		return t.printJSON(a), true
	}
	fmt.Fprintf(t.out, "%s %s: %s\n", a.ID, done, countsText(*a))
	if i := slices.IndexFunc(a.Gangs, isHeld); i >= 0 && done == released {
		fmt.Fprintf(t.out, "%s is still held: %s\n", a.Gangs[i].ID, a.Gangs[i].Reason)
	}
	return exitOK, true
}

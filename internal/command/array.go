package command

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// findArray returns the array with this ID, or the one whose name starts with it, by the
// rules of resolve. It returns nil if there is none.
func findArray(ctx context.Context, c *client.Client, prefix string) (*client.Array, error) {
	id, err := arrayCandidate(ctx, c, prefix)
	if _, invalid := gang.ParseID(id); err != nil || invalid != nil {
		return nil, err
	}
	a, err := c.Array(ctx, id)
	if e, ok := errors.AsType[*client.Error](err); ok && e.StatusCode == http.StatusNotFound {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return &a, nil
}

func arrayCandidate(ctx context.Context, c *client.Client, prefix string) (string, error) {
	list, err := c.Gangs(ctx, client.GangFilter{Prefix: prefix, Limit: gang.MaxArraySize + 1})
	if err != nil || len(list.Gangs) == 0 {
		return prefix, err
	}
	first := list.Gangs[0] // active gangs come first
	if first.Array == nil || !strings.HasPrefix(strings.TrimSuffix(first.Array.ID, gang.ID(first.ID).Suffix()), prefix) {
		return "", nil
	}
	if slices.ContainsFunc(list.Gangs, func(g client.Gang) bool {
		return g.State.Terminal() == first.State.Terminal() && groupID(g) != first.Array.ID
	}) {
		return "", nil
	}
	return first.Array.ID, nil
}

// gangsNamed returns the gang that prefix names, or the elements of the array.
func gangsNamed(ctx context.Context, c *client.Client, prefix string) ([]client.Gang, error) {
	if a, err := findArray(ctx, c, prefix); err != nil {
		return nil, err
	} else if a != nil {
		return a.Gangs, nil
	}
	id, err := resolve(ctx, c, prefix)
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

// showArray reports whether prefix names an array, and shows it if so.
func (t *terminal) showArray(ctx context.Context, c *client.Client, prefix string, asJSON bool) (bool, error) {
	a, err := findArray(ctx, c, prefix)
	if a == nil {
		return false, err
	}
	if asJSON {
		t.printJSON(a)
		return true, nil
	}
	first := a.Gangs[0]
	fmt.Fprintln(t.out, keyValues([][2]string{
		{"Array", a.ID}, {"State", fmt.Sprintf("%s (%s)", a.State, countsText(*a))}, {"Size", arraySizeText(a.Size, a.MaxParallel)},
		{"Tier", first.Tier}, {"Tenant", first.Tenant}, {"Template", first.Template}, {"GPUs each", strconv.Itoa(first.GPUs)},
		{"Accepted", t.moment(first.Accepted)}, {"Not succeeded", unsuccessfulIndexes(*a)},
	}))
	rows := [][]string{{"Index", "ID", "State", "Step", "Run time", "Reason"}}
	for _, g := range a.Gangs {
		rows = append(rows, []string{strconv.Itoa(g.Array.Index), g.ID, stateText(g), stepText(g.Progress), t.runText(g), whyText(g)})
	}
	t.section("Elements", t.fit(table(rows)))
	return true, nil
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
	return exitOK, true
}

// downloadArray writes the output of each element that has succeeded to dir/INDEX.
func downloadArray(ctx context.Context, c *client.Client, a client.Array, dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	for _, g := range a.Gangs {
		if g.State != client.Succeeded {
			continue
		}
		name := strconv.Itoa(g.Array.Index)
		if g.Artifact != nil && len(g.Outputs) == 0 {
			name += filepath.Ext(g.Artifact.Key)
		}
		if err := download(ctx, c, g, filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	if a.State != client.Succeeded {
		return fmt.Errorf("%s is incomplete: %s has %s", dir, a.ID, countsText(a))
	}
	return nil
}

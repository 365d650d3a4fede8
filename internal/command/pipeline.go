package command

import (
	"fmt"
	"slices"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

func elementText(g client.Gang) string {
	if g.Array == nil {
		return ""
	}
	return fmt.Sprintf("%s, index %d", g.Array.ID, g.Array.Index)
}

func dependencyTable(g client.Gang) string {
	if g.Spec == nil || len(g.Spec.After) == 0 {
		return ""
	}
	rows := [][]string{{"Gang or array", "Must", "Input", "Done"}}
	for i, d := range g.Spec.After {
		must, input, done := "succeed", d.Input, ""
		if d.AnyOutcome {
			must = "end"
		}
		if d.Thumbnail {
			input += " (thumbnail)"
		}
		if g.Unblocked != 0 {
			done = "all"
		} else if i < len(g.Dependencies) {
			done = fmt.Sprintf("%d/%d", g.Dependencies[i].Met, g.Dependencies[i].Size)
		}
		rows = append(rows, []string{d.Gang, must, input, done})
	}
	return table(rows)
}

// finalGang returns the position, among the accepted gangs, of the only one that no other
// depends on. It returns -1 if there are several.
func finalGang(specs []gang.Spec) int {
	needed := make(map[string]bool)
	for _, s := range specs {
		for _, d := range s.After {
			needed[d.Target()] = true
		}
	}
	isFinal := func(s gang.Spec) bool { return !needed[s.Name] }
	at := slices.IndexFunc(specs, isFinal)
	if at < 0 || specs[at].Count() > 1 || slices.ContainsFunc(specs[at+1:], isFinal) {
		return -1
	}
	return gang.CountGangs(specs[:at])
}

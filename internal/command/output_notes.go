package command

import (
	"fmt"

	"github.com/gangd/gangd/gangd/client"
)

// outputNotes says what a gang's output lacks.
func outputNotes(g client.Gang) (notes []string) {
	for _, o := range g.Outputs {
		if o.Warning != "" {
			notes = append(notes, fmt.Sprintf("member %d: %s", o.Member, clean(o.Warning)))
		}
	}
	return notes
}

func (t *terminal) warnOfOutput(g client.Gang, warnings []string) {
	for _, warning := range warnings {
		fmt.Fprintf(t.err, "Warning: output of %s: %s\n", g.ID, clean(warning))
	}
}

package command

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/gangd/gangd/gangd/client"
)

// outputNotes says what a gang's output lacks, and where partial output is.
func outputNotes(g client.Gang) (notes []string) {
	if g.OutputWarning != "" {
		notes = append(notes, clean(g.OutputWarning))
	}
	for _, notice := range g.Notices {
		notes = append(notes, clean(notice.Message))
	}
	for _, o := range g.Outputs {
		if o.Warning != "" {
			notes = append(notes, fmt.Sprintf("member %d: %s", o.Member, clean(o.Warning)))
		}
	}
	if len(g.PartialAttempts) > 0 && !g.MoreOutput { // otherwise the output includes it
		option := fmt.Sprint("-attempt ", g.PartialAttempts[0])
		if g.State.Terminal() && g.State != client.Succeeded {
			option = "-partial"
		}
		notes = append(notes, fmt.Sprintf("%s left partial output: gangd download %s %s PATH", attemptList(g.PartialAttempts), option, g.ID))
	}
	return notes
}

func attemptList(attempts []int) string {
	if len(attempts) == 1 {
		return fmt.Sprint("attempt ", attempts[0])
	}
	return "attempts " + ranges(slices.Sorted(slices.Values(attempts)))
}

func (t *terminal) warnOfOutput(g client.Gang, warnings []string) {
	for _, warning := range warnings {
		fmt.Fprintf(t.err, "Warning: output of %s: %s\n", g.ID, clean(warning))
	}
}

// arrayOutputNote names the elements that have output notes, and shows the first.
func arrayOutputNote(a client.Array) (note string) {
	var indexes []int
	for _, g := range a.Gangs {
		if notes := outputNotes(g); notes != nil {
			indexes, note = append(indexes, g.Array.Index), cmp.Or(note, g.ID+": "+notes[0])
		}
	}
	if len(indexes) > 1 {
		note += "; see also the status of index " + ranges(indexes[1:])
	}
	return note
}

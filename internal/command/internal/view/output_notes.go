package view

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/terminal"
)

// OutputNotes returns notes on the files that are missing from a gang's output, and on how to get its partial output.
func OutputNotes(g client.Gang) (notes []string) {
	if g.OutputWarning != "" {
		notes = append(notes, display.Clean(g.OutputWarning))
	}
	for _, notice := range g.Notices {
		if !isSeparateCopies(notice) { // WarnOfSeparateCopies prints it last
			notes = append(notes, display.Clean(notice.Message))
		}
	}
	for _, o := range g.Outputs {
		if o.Warning != "" {
			notes = append(notes, fmt.Sprintf("member %d: %s", o.Member, display.Clean(o.Warning)))
		}
	}
	if len(g.PartialAttempts) > 0 && !g.MoreOutput { // with MoreOutput, an ordinary download already includes the partial output
		option := fmt.Sprint("-attempt ", g.PartialAttempts[0])
		if g.State.Terminal() && g.State != client.Succeeded {
			option = "-partial"
		}
		notes = append(notes, fmt.Sprintf("%s left partial output: gangd download %s %s PATH", AttemptList(g.PartialAttempts), option, g.ID))
	}
	return notes
}

// AttemptList formats attempt numbers, such as "attempts 1-3".
func AttemptList(attempts []int) string {
	if len(attempts) == 1 {
		return fmt.Sprint("attempt ", attempts[0])
	}
	return "attempts " + display.Ranges(slices.Sorted(slices.Values(attempts)))
}

// WarnAboutOutput prints warnings about a gang's output.
func WarnAboutOutput(t *terminal.Terminal, g client.Gang, warnings []string) {
	for _, warning := range warnings {
		fmt.Fprintf(t.Err, "Warning: output of %s: %s\n", g.ID, display.Clean(warning))
	}
}

// ArrayOutputNote returns the first output note of an array's elements, and lists the other elements that have one.
func ArrayOutputNote(a client.Array) (note string) {
	var indexes []int
	for _, g := range a.Gangs {
		if notes := OutputNotes(g); notes != nil {
			indexes = append(indexes, g.Array.Index)
			note = cmp.Or(note, g.ID+": "+notes[0])
		}
	}
	if len(indexes) > 1 {
		note += "; see also the status of index " + display.Ranges(indexes[1:])
	}
	return note
}

// HasOutput reports whether a gang that has succeeded left output, as opposed to only a final checkpoint or nothing.
func HasOutput(g client.Gang) bool {
	return g.Artifact != nil || len(g.Outputs) > 0 || g.MoreOutput && len(g.PartialAttempts) > 0
}

package view

import (
	"slices"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/gang"
)

func isSeparateCopies(n client.Notice) bool { return n.Code == string(gang.NoticeSeparateCopies) }

// SeparateCopiesText returns the notice that a gang's members ran separate copies of its program, or "".
func SeparateCopiesText(g client.Gang) string {
	if i := slices.IndexFunc(g.Notices, isSeparateCopies); i >= 0 {
		return display.Clean(g.Notices[i].Message)
	}
	return ""
}

// WarnOfSeparateCopies prints that notice for the first of the gangs that has it. Commands call it last, because the
// lines before it report a success.
func WarnOfSeparateCopies(t *terminal.Terminal, gangs ...client.Gang) {
	for _, g := range gangs {
		if text := SeparateCopiesText(g); text != "" {
			t.Warn("%s: %s", g.ID, text)
			return
		}
	}
}

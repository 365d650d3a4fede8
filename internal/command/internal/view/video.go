package view

import (
	"cmp"
	"fmt"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/terminal"
)

// VideoOutcome returns a video's stage, with the reason for it.
func VideoOutcome(v client.Video) string {
	why := v.Reason
	if v.Error != nil && v.Stage != client.StageCancelled {
		why = cmp.Or(v.Error.Cause, v.Error.Message)
	}
	if why == "" {
		return string(v.Stage)
	}
	return fmt.Sprintf("%s: %s", v.Stage, display.Clean(why))
}

// PrintVideoLine prints a video's ID and outcome.
func PrintVideoLine(t *terminal.Terminal, v client.Video) {
	fmt.Fprintln(t.Out, v.ID, VideoOutcome(v))
}

package cluster

import (
	"context"
	"errors"
	"flag"
	"fmt"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/terminal"
)

// QuarantineCommand implements "gangd quarantine".
type QuarantineCommand struct {
	startUUID string
	reason    string
	endUUID   string
	asJSON    bool
}

// Describe returns the command's name and help text.
func (*QuarantineCommand) Describe() cmdline.Description {
	return cmdline.Description{
		Name:     "quarantine",
		Synopsis: "List, quarantine or release GPUs",
		Text: "Lists the GPUs that are excluded from scheduling. A GPU that produced incorrect\n" +
			"results returns after an hour, unless a health check or another tenant's gang\n" +
			"confirms the fault. A GPU with unkillable processes is released when they exit.\n" +
			"A quarantine from -start lasts until -end.",
	}
}

// Flags declares the command's options.
func (cmd *QuarantineCommand) Flags(_ *terminal.Terminal, flags *flag.FlagSet) {
	flags.StringVar(&cmd.startUUID, "start", "", "Quarantine the GPU with this `UUID`. A gang that is using it continues.")
	flags.StringVar(&cmd.reason, "reason", "", "Record this `TEXT` with -start.")
	flags.StringVar(&cmd.endUUID, "end", "", "Release the `GPU` with this UUID or UUID prefix.")
	flags.BoolVar(&cmd.asJSON, "json", false, "Print the API response as JSON.")
}

// Check validates the options and arguments.
func (cmd *QuarantineCommand) Check(args []string) error {
	if len(args) > 0 {
		return errors.New("quarantine takes no arguments; use -end to release a GPU")
	}
	if cmd.startUUID != "" && cmd.endUUID != "" || cmd.startUUID == "" && cmd.reason != "" {
		return errors.New("use either -start, with an optional -reason, or -end")
	}
	return nil
}

// Run executes the command, and returns its exit code.
func (cmd *QuarantineCommand) Run(ctx context.Context, t *terminal.Terminal, c *client.Client, _ []string) int {
	var err error
	var q client.Quarantine
	switch {
	case cmd.startUUID != "":
		q, err = c.QuarantineGPU(ctx, cmd.startUUID, cmd.reason)
	case cmd.endUUID != "":
		q, err = c.ReleaseGPU(ctx, cmd.endUUID)
	default:
		q, err = c.Quarantine(ctx)
	}
	if err != nil {
		return cmdline.Fail(ctx, t, err)
	}
	if cmd.asJSON {
		return t.PrintJSON(q)
	}
	showQuarantine(t, q)
	return exit.OK
}

func quarantineExpiry(t *terminal.Terminal, q client.QuarantineStatus) string {
	if q.Until == 0 {
		return ""
	}
	text := "in " + display.Duration(max(0, display.UnixMilli(q.Until).Sub(t.Now())))
	if q.ConfirmedBy != "" {
		text += " (confirmed)"
	}
	return text
}

func showQuarantine(t *terminal.Terminal, q client.Quarantine) {
	if len(q.GPUs) == 0 {
		fmt.Fprintln(t.Out, "No quarantined GPUs")
		return
	}
	rows := [][]string{{"GPU", "Node", "Index", "Since", "Expires", "Gang", "Reason"}}
	for _, g := range q.GPUs {
		node := "(unknown)"
		index := ""
		if g.Node != "" {
			node = g.Node
			index = fmt.Sprint(g.Index)
		}
		rows = append(rows, []string{g.UUID, node, index, display.Duration(t.Now().Sub(display.UnixMilli(g.Since))) + " ago", quarantineExpiry(t, g), g.Gang, g.Why})
	}
	fmt.Fprintln(t.Out, t.Fit(display.Table(rows)))
}

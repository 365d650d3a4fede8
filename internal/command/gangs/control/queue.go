package control

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/lookup"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/command/internal/view"
)

// HoldCommand implements "gangd hold".
type HoldCommand struct {
	asJSON bool
}

// Describe returns the command's name and help text.
func (*HoldCommand) Describe() cmdline.Description {
	return cmdline.Description{
		Name:      "hold",
		Arguments: " ID",
		Synopsis:  "Hold a pending gang",
		Text: "Prevents a pending gang from starting until \"gangd release\". The gang keeps its\n" +
			"queue position. ID may be a prefix. For a running gang, use \"gangd pause\".",
	}
}

// Flags declares the command's options.
func (cmd *HoldCommand) Flags(_ *terminal.Terminal, flags *flag.FlagSet) {
	flags.BoolVar(&cmd.asJSON, "json", false, "Print the API response as JSON.")
}

// Check validates the options and arguments.
func (cmd *HoldCommand) Check(args []string) error {
	return cmdline.ExactArgs(args, 1, "hold takes one ID")
}

// Run executes the command, and returns its exit code.
func (cmd *HoldCommand) Run(ctx context.Context, t *terminal.Terminal, c *client.Client, args []string) int {
	if code, handled := changeArray(ctx, t, c, args[0], (*client.Client).HoldArray, "is held", cmd.asJSON); handled {
		return code
	}
	return changeGang(ctx, t, c, args[0], (*client.Client).Hold, "is held", cmd.asJSON)
}

const releasedText = "is released"

// ReleaseCommand implements "gangd release".
type ReleaseCommand struct {
	asJSON bool
	force  bool
}

// Describe returns the command's name and help text.
func (*ReleaseCommand) Describe() cmdline.Description {
	return cmdline.Description{
		Name:      "release",
		Arguments: " ID",
		Synopsis:  "Release a held gang",
		Text: "Allows a held or paused gang to start, or withdraws a pause that is waiting for its\n" +
			"save. ID may be a prefix.",
	}
}

// Flags declares the command's options.
func (cmd *ReleaseCommand) Flags(_ *terminal.Terminal, flags *flag.FlagSet) {
	flags.BoolVar(&cmd.asJSON, "json", false, "Print the API response as JSON.")
	flags.BoolVar(&cmd.force, "force", false, "Also stop waiting for a lost node, in a tier with lost_writer_wait. Power that node off first, or it can overwrite newer files.")
}

// Check validates the options and arguments.
func (cmd *ReleaseCommand) Check(args []string) error {
	return cmdline.ExactArgs(args, 1, "release takes one ID")
}

// Run executes the command, and returns its exit code.
func (cmd *ReleaseCommand) Run(ctx context.Context, t *terminal.Terminal, c *client.Client, args []string) int {
	release := (*client.Client).Release
	releaseArray := (*client.Client).ReleaseArray
	if cmd.force {
		release = (*client.Client).ForceRelease
		releaseArray = forceReleaseArray
	}
	if code, handled := changeArray(ctx, t, c, args[0], releaseArray, releasedText, cmd.asJSON); handled {
		return code
	}
	return changeGang(ctx, t, c, args[0], release, releasedText, cmd.asJSON)
}

// forceReleaseArray releases an array, and then forces the release of each element that waits to restart.
func forceReleaseArray(c *client.Client, ctx context.Context, id string) (client.Array, error) {
	array, err := c.ReleaseArray(ctx, id)
	if err != nil {
		return client.Array{}, err
	}
	for _, element := range array.Gangs {
		if element.State != client.Queued || element.Attempt == 0 {
			continue
		}
		if _, err := c.ForceRelease(ctx, element.ID); err != nil {
			return client.Array{}, err
		}
	}
	return c.Array(ctx, id)
}

// queueChange is a client method that changes a pending gang.
type queueChange func(c *client.Client, ctx context.Context, id string) (client.Gang, error)

// changeGang applies change to the gang that prefix selects, and prints the result with resultText.
func changeGang(ctx context.Context, t *terminal.Terminal, c *client.Client, prefix string, change queueChange, resultText string, asJSON bool) int {
	var g client.Gang
	id, err := lookup.GangID(ctx, c, prefix)
	if err == nil {
		g, err = change(c, ctx, id)
	}
	if err != nil {
		return cmdline.Fail(ctx, t, err)
	}
	if asJSON {
		return t.PrintJSON(g)
	}
	switch {
	case resultText == releasedText && view.IsHeld(g):
		resultText = "still waits: " + g.Reason
	case resultText == releasedText && g.State.Terminal():
		resultText = "has already ended: " + string(g.State)
	case g.Position > 0:
		resultText += fmt.Sprintf(", #%d in the queue", g.Position)
	}
	fmt.Fprintf(t.Out, "%s %s\n", g.ID, resultText)
	return exit.OK
}

// ReorderCommand implements "gangd reorder".
type ReorderCommand struct {
	before string
	first  bool
	last   bool
	asJSON bool
}

// Describe returns the command's name and help text.
func (*ReorderCommand) Describe() cmdline.Description {
	return cmdline.Description{
		Name:      "reorder",
		Arguments: " ID",
		Synopsis:  "Move a pending gang within its tenant and tier",
		Text: "Changes the order of the pending gangs of one tenant and tier. The queue positions\n" +
			"of other tenants do not change. IDs may be prefixes.",
	}
}

// Flags declares the command's options.
func (cmd *ReorderCommand) Flags(_ *terminal.Terminal, flags *flag.FlagSet) {
	flags.StringVar(&cmd.before, "before", "", "Move the gang ahead of the gang with this `ID`.")
	flags.BoolVar(&cmd.first, "first", false, "Move the gang to the front of its tenant and tier.")
	flags.BoolVar(&cmd.last, "last", false, "Move the gang to the back of its tenant and tier.")
	flags.BoolVar(&cmd.asJSON, "json", false, "Print the API response as JSON.")
}

// Check validates the options and arguments.
func (cmd *ReorderCommand) Check(args []string) error {
	if len(args) != 1 || cmdline.CountTrue(cmd.before != "", cmd.first, cmd.last) != 1 {
		return errors.New("reorder takes one ID and exactly one of -before, -first and -last")
	}
	return nil
}

// Run executes the command, and returns its exit code.
func (cmd *ReorderCommand) Run(ctx context.Context, t *terminal.Terminal, c *client.Client, args []string) int {
	reorder := client.Reorder{To: client.ToFirst}
	if cmd.last {
		reorder.To = client.ToLast
	}
	if cmd.before != "" {
		found, err := lookup.Find(ctx, t, c, cmd.before, lookup.ToShow) // that gang is not changed
		if err != nil {
			return cmdline.Fail(ctx, t, err)
		}
		other, err := found.GangID()
		if err != nil {
			return cmdline.Fail(ctx, t, err)
		}
		reorder = client.Reorder{Before: other}
	}
	move := func(c *client.Client, ctx context.Context, id string) (client.Gang, error) {
		return c.Reorder(ctx, id, reorder)
	}
	return changeGang(ctx, t, c, args[0], move, "was moved", cmd.asJSON)
}

// arrayChange is a client method that changes a whole array.
type arrayChange func(c *client.Client, ctx context.Context, id string) (client.Array, error)

// changeArray applies change if prefix selects an array, and prints the result with resultText. Otherwise it returns
// handled = false.
func changeArray(ctx context.Context, t *terminal.Terminal, c *client.Client, prefix string, change arrayChange, resultText string, asJSON bool) (code int, handled bool) {
	a, err := lookup.Array(ctx, c, prefix)
	if a != nil {
		if a.State.Terminal() {
			resultText = "had already finished"
		}
		*a, err = change(c, ctx, a.ID)
	}
	switch {
	case err != nil:
		return cmdline.Fail(ctx, t, err), true
	case a == nil:
		return exit.OK, false
	case asJSON:
		return t.PrintJSON(a), true
	}
	fmt.Fprintf(t.Out, "%s %s: %s\n", a.ID, resultText, view.CountsText(*a))
	if i := slices.IndexFunc(a.Gangs, view.IsHeld); i >= 0 && resultText == releasedText {
		fmt.Fprintf(t.Out, "%s is still held: %s\n", a.Gangs[i].ID, a.Gangs[i].Reason)
	}
	return exit.OK, true
}

package control

import (
	"context"
	"errors"
	"flag"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/gangflags"
	"github.com/gangd/gangd/internal/command/internal/terminal"
)

// UpdateCommand implements "gangd update".
type UpdateCommand struct {
	asJSON bool
	update client.UpdateRequest
}

// Describe returns the command's name and help text.
func (*UpdateCommand) Describe() cmdline.Description {
	return cmdline.Description{
		Name:      "update",
		Arguments: " ID",
		Synopsis:  "Change a gang's tier, max_run or estimate",
		Text: "Changes an unfinished gang or array, within its tenant's policy. A running gang is\n" +
			"not restarted, and keeps its tier. ID may be a name or a prefix.",
	}
}

// Flags declares the command's options.
func (cmd *UpdateCommand) Flags(_ *terminal.Terminal, flags *flag.FlagSet) {
	gangflags.Update(flags, &cmd.update)
	flags.BoolVar(&cmd.asJSON, "json", false, "Print the API response as JSON.")
}

// Check validates the options and arguments.
func (cmd *UpdateCommand) Check(args []string) error {
	if len(args) != 1 || cmd.update == (client.UpdateRequest{}) {
		return errors.New("update takes one ID and at least one of -tier, -max-run and -estimate")
	}
	return nil
}

// Run executes the command, and returns its exit code.
func (cmd *UpdateCommand) Run(ctx context.Context, t *terminal.Terminal, c *client.Client, args []string) int {
	updateArray := func(c *client.Client, ctx context.Context, id string) (client.Array, error) {
		return c.UpdateArray(ctx, id, cmd.update)
	}
	if code, handled := changeArray(ctx, t, c, args[0], updateArray, "is updated", cmd.asJSON); handled {
		return code
	}
	updateGang := func(c *client.Client, ctx context.Context, id string) (client.Gang, error) {
		return c.Update(ctx, id, cmd.update)
	}
	return changeGang(ctx, t, c, args[0], updateGang, "is updated", cmd.asJSON)
}

package inspect

import (
	"context"
	"flag"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/lookup"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/command/internal/view"
)

// ExplainCommand implements "gangd explain".
type ExplainCommand struct {
	asJSON bool
}

// Describe returns the command's name and help text.
func (*ExplainCommand) Describe() cmdline.Description {
	return cmdline.Description{
		Name:      "explain",
		Arguments: " ID",
		ShowsOnly: true,
		Synopsis:  "Explain why a gang is pending or was stopped",
		Text: "For a pending gang, shows the reason, the gangs ahead of it and its expected start. It\n" +
			"also shows where the gang's model is: on the GPUs of lanes that the gang could use,\n" +
			"parked in their host RAM, or on the disks of nodes. If a running gang blocks it, shows\n" +
			"what protects that gang from preemption, and until when.\n\n" +
			"For a running gang, shows its expected end. For each finished attempt, shows why it\n" +
			"stopped, which gang preempted it, and the GPU time lost. A graceful stop takes a\n" +
			"checkpoint first; a hard stop does not.\n\n" +
			"Expected times are based on each gang's estimate, which defaults to the run time\n" +
			"learned from similar gangs, else its own max_run, else 10 minutes.\n\n" +
			"See \"gangd help ids\" for the forms of ID.",
	}
}

// Flags declares the command's options.
func (cmd *ExplainCommand) Flags(_ *terminal.Terminal, flags *flag.FlagSet) {
	flags.BoolVar(&cmd.asJSON, "json", false, "Print the API response as JSON.")
}

// Check validates the options and arguments.
func (cmd *ExplainCommand) Check(args []string) error {
	return cmdline.ExactArgs(args, 1, "explain takes one ID")
}

// Run executes the command, and returns its exit code.
func (cmd *ExplainCommand) Run(ctx context.Context, t *terminal.Terminal, c *client.Client, args []string) int {
	found, err := lookup.Find(ctx, t, c, args[0], lookup.ToShow)
	if err != nil {
		return cmdline.Fail(ctx, t, err)
	}
	switch {
	case found.Array != nil:
		err = view.ShowArray(ctx, t, c, found.Array, cmd.asJSON)
	case found.Video != nil && !cmd.asJSON:
		err = showVideo(t, found, false, func() error { return explainGang(ctx, t, c, found, false) })
	default:
		err = explainGang(ctx, t, c, found, cmd.asJSON)
	}
	if err != nil {
		return cmdline.Fail(ctx, t, err)
	}
	return exit.OK
}

func explainGang(ctx context.Context, t *terminal.Terminal, c *client.Client, found lookup.Target, asJSON bool) error {
	id, err := found.GangID()
	if err != nil {
		return err
	}
	explanation, err := c.Explain(ctx, id)
	switch {
	case err != nil:
		return err
	case asJSON:
		t.PrintJSON(explanation)
	default:
		view.ShowExplanation(t, explanation)
	}
	return nil
}

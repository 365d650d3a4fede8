package submit

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/fetch"
	"github.com/gangd/gangd/internal/command/internal/gangflags"
	"github.com/gangd/gangd/internal/command/internal/imageimport"
	"github.com/gangd/gangd/internal/command/internal/lookup"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/command/internal/view"
)

// RerunCommand implements "gangd rerun".
type RerunCommand struct {
	followOptions
	rerun client.RerunRequest
}

// Describe returns the command's name and help text.
func (*RerunCommand) Describe() cmdline.Description {
	return cmdline.Description{
		Name:      "rerun",
		Arguments: " ID",
		Synopsis:  "Submit a finished gang again",
		Text: "Submits a new gang with the specification and model version of a finished one, and\n" +
			"follows it. Current policy applies. ID may be a name, a prefix or an array element.\n" +
			"Exit codes are those of submit.",
	}
}

// Flags declares the command's options.
func (cmd *RerunCommand) Flags(t *terminal.Terminal, flags *flag.FlagSet) {
	gangflags.Update(flags, &cmd.rerun.UpdateRequest)
	flags.BoolVar(&cmd.rerun.Resume, "resume", false, "Start from the finished gang's newest checkpoint.")
	cmd.rerun.SecretEnv = make(map[string]string)
	flags.Func("secret", "Take the value of the secret_env variable `NAME` from the environment. Repeatable.", func(name string) error {
		cmd.rerun.SecretEnv[name] = t.Getenv(name)
		if cmd.rerun.SecretEnv[name] == "" {
			return errors.New("no such environment variable is set")
		}
		return nil
	})
	flags.BoolVar(&cmd.detach, "detach", false, "Print the new gang's ID and exit as soon as it is accepted.")
	flags.BoolVar(&cmd.logs, "logs", false, logsUsage)
	flags.BoolVar(&cmd.asJSON, "json", false, "Print the final status as JSON. With -detach, print the initial status.")
}

// Check validates the options and arguments.
func (cmd *RerunCommand) Check(args []string) error {
	return cmp.Or(cmdline.ExactArgs(args, 1, "rerun takes one ID"), cmd.check())
}

// Run executes the command, and returns its exit code.
func (cmd *RerunCommand) Run(ctx context.Context, t *terminal.Terminal, c *client.Client, args []string) int {
	accepted, err := imageimport.Submit(t, c, func(c *client.Client) (client.Gangs, error) { return rerunNamed(ctx, t, c, args[0], cmd.rerun) })
	switch {
	case err != nil:
		return cmdline.Fail(ctx, t, err)
	case cmd.detach:
		return view.PrintIDs(t, accepted, cmd.asJSON)
	}
	return followGangs(ctx, t, c, accepted, cmd.followOptions)
}

func rerunNamed(ctx context.Context, t *terminal.Terminal, c *client.Client, name string, rerun client.RerunRequest) (client.Gangs, error) {
	found, err := lookup.Find(ctx, t, c, name, lookup.ToChange)
	if err != nil {
		return client.Gangs{}, err
	}
	gangs, err := lookup.GangsOf(ctx, c, found)
	if err != nil {
		return client.Gangs{}, err
	}
	if len(gangs) > 1 {
		return client.Gangs{}, fmt.Errorf("%s is an array: name one of its elements, such as %s, or submit its file again", view.GroupID(gangs[0]), gangs[0].ID)
	}
	if rerun.Resume && gangs[0].State.Terminal() && gangs[0].UploadingCheckpoint != nil {
		if err := fetch.AwaitLastSave(ctx, t, c, gangs[0].ID); err != nil {
			return client.Gangs{}, err
		}
	}
	return c.Rerun(ctx, gangs[0].ID, rerun)
}

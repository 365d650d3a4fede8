package command

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"

	"github.com/gangd/gangd/gangd/client"
)

// updateFlags defines the flags that update and rerun share.
func updateFlags(flags *flag.FlagSet, into *client.UpdateRequest) {
	duration := func(field **client.Duration) func(string) error {
		return func(text string) error {
			*field = new(client.Duration)
			return (*field).UnmarshalText([]byte(text))
		}
	}
	flags.StringVar(&into.Tier, "tier", "", "Use the tier with this `NAME`.")
	flags.Func("max-run", "Set max_run, the limit on the run time of all attempts, to `DURATION`. 0s selects\nthe tier's default.", duration(&into.MaxRun))
	flags.Func("estimate", "Set the expected run time to `DURATION`.", duration(&into.Estimate))
}

// UpdateCommand implements "gangd update".
type UpdateCommand struct {
	asJSON bool
	update client.UpdateRequest
}

// Describe returns the command's name and help text.
func (*UpdateCommand) Describe() Description {
	return Description{
		Name:      "update",
		Arguments: " ID",
		Synopsis:  "Change a gang's tier, max_run or estimate",
		Text: "Changes an unfinished gang or array, within its tenant's policy. A running gang is\n" +
			"not restarted, and keeps its tier. ID may be a name or a prefix.",
	}
}

// Flags declares the command's options.
func (cmd *UpdateCommand) Flags(_ *terminal, flags *flag.FlagSet) {
	updateFlags(flags, &cmd.update)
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
func (cmd *UpdateCommand) Run(ctx context.Context, t *terminal, c *client.Client, args []string) int {
	array := func(c *client.Client, ctx context.Context, id string) (client.Array, error) {
		return c.UpdateArray(ctx, id, cmd.update)
	}
	if code, handled := t.changeArray(ctx, c, args[0], array, "is updated", cmd.asJSON); handled {
		return code
	}
	one := func(c *client.Client, ctx context.Context, id string) (client.Gang, error) {
		return c.Update(ctx, id, cmd.update)
	}
	return t.ask(ctx, c, args[0], one, "is updated", cmd.asJSON)
}

// RerunCommand implements "gangd rerun".
type RerunCommand struct {
	submission
	rerun client.RerunRequest
}

// Describe returns the command's name and help text.
func (*RerunCommand) Describe() Description {
	return Description{
		Name:      "rerun",
		Arguments: " ID",
		Synopsis:  "Submit a finished gang again",
		Text: "Submits a new gang with the specification and model version of a finished one, and\n" +
			"follows it. Current policy applies. ID may be a name, a prefix or an array element.\n" +
			"Exit codes are those of submit.",
	}
}

// Flags declares the command's options.
func (cmd *RerunCommand) Flags(t *terminal, flags *flag.FlagSet) {
	updateFlags(flags, &cmd.rerun.UpdateRequest)
	flags.BoolVar(&cmd.rerun.Resume, "resume", false, "Start from the finished gang's newest checkpoint.")
	cmd.rerun.SecretEnv = make(map[string]string)
	flags.Func("secret", "Take the value of the secret_env variable `NAME` from the environment. Repeatable.", func(name string) error {
		if cmd.rerun.SecretEnv[name] = t.getenv(name); cmd.rerun.SecretEnv[name] == "" {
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
	return cmp.Or(exactArgs(args, 1, "rerun takes one ID"), cmd.check())
}

// Run executes the command, and returns its exit code.
func (cmd *RerunCommand) Run(ctx context.Context, t *terminal, c *client.Client, args []string) int {
	accepted, err := t.awaitImages(c, func(c *client.Client) (client.Gangs, error) { return t.rerunNamed(ctx, c, args[0], cmd.rerun) })
	switch {
	case err != nil:
		return t.fail(ctx, err)
	case cmd.detach:
		return t.printIDs(accepted, cmd.asJSON)
	}
	return t.await(ctx, c, accepted, cmd.submission)
}

func (t *terminal) rerunNamed(ctx context.Context, c *client.Client, name string, rerun client.RerunRequest) (client.Gangs, error) {
	found, err := t.lookup(ctx, c, name, toChange)
	if err != nil {
		return client.Gangs{}, err
	}
	gangs, err := gangsOf(ctx, c, found)
	if err != nil {
		return client.Gangs{}, err
	}
	if len(gangs) > 1 {
		return client.Gangs{}, fmt.Errorf("%s is an array: name one of its elements, such as %s, or submit its file again", groupID(gangs[0]), gangs[0].ID)
	}
	if rerun.Resume && gangs[0].State.Terminal() && gangs[0].UploadingCheckpoint != nil {
		if err := t.awaitLastSave(ctx, c, gangs[0].ID); err != nil {
			return client.Gangs{}, err
		}
	}
	return c.Rerun(ctx, gangs[0].ID, rerun)
}

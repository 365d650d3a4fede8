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

func updateCommand(t *terminal) *command {
	flags := newFlags("update")
	var update client.UpdateRequest
	updateFlags(flags, &update)
	asJSON := flags.Bool("json", false, "Print the API response as JSON.")
	return &command{
		name: "update", arguments: " ID", flags: flags,
		synopsis: "Change a gang's tier, max_run or estimate",
		text: "Changes an unfinished gang or array, within its tenant's policy. A running gang is\n" +
			"not restarted, and keeps its tier. ID may be a name or a prefix.",
		check: func(args []string) error {
			if len(args) != 1 || update == (client.UpdateRequest{}) {
				return errors.New("update takes one ID and at least one of -tier, -max-run and -estimate")
			}
			return nil
		},
		action: t.withClient(flags, func(ctx context.Context, c *client.Client, args []string) int {
			array := func(c *client.Client, ctx context.Context, id string) (client.Array, error) {
				return c.UpdateArray(ctx, id, update)
			}
			if code, handled := t.changeArray(ctx, c, args[0], array, "is updated", *asJSON); handled {
				return code
			}
			one := func(c *client.Client, ctx context.Context, id string) (client.Gang, error) {
				return c.Update(ctx, id, update)
			}
			return t.ask(ctx, c, args[0], one, "is updated", *asJSON)
		}),
	}
}

func rerunCommand(t *terminal) *command {
	flags := newFlags("rerun")
	var rerun client.RerunRequest
	var s submission
	updateFlags(flags, &rerun.UpdateRequest)
	flags.BoolVar(&rerun.Resume, "resume", false, "Start from the finished gang's newest checkpoint.")
	rerun.SecretEnv = make(map[string]string)
	flags.Func("secret", "Take the value of the secret_env variable `NAME` from the environment. Repeatable.", func(name string) error {
		if rerun.SecretEnv[name] = t.getenv(name); rerun.SecretEnv[name] == "" {
			return errors.New("no such environment variable is set")
		}
		return nil
	})
	flags.BoolVar(&s.detach, "detach", false, "Print the new gang's ID and exit as soon as it is accepted.")
	flags.BoolVar(&s.logs, "logs", false, logsUsage)
	flags.BoolVar(&s.asJSON, "json", false, "Print the final status as JSON. With -detach, print the initial status.")
	return &command{
		name: "rerun", arguments: " ID", flags: flags,
		synopsis: "Submit a finished gang again",
		text: "Submits a new gang with the specification and model version of a finished one, and\n" +
			"follows it. Current policy applies. ID may be a name, a prefix or an array element.\n" +
			"Exit codes are those of submit.",
		check: func(args []string) error { return cmp.Or(exactArgs(1, "rerun takes one ID")(args), s.check()) },
		action: t.withClient(flags, func(ctx context.Context, c *client.Client, args []string) int {
			accepted, err := t.awaitImages(c, func(c *client.Client) (client.Gangs, error) { return t.rerunNamed(ctx, c, args[0], rerun) })
			switch {
			case err != nil:
				return t.fail(ctx, err)
			case s.detach:
				return t.printIDs(accepted, s.asJSON)
			}
			return t.await(ctx, c, accepted, s)
		}),
	}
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

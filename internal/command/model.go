package command

import (
	"context"
	"flag"
	"fmt"
	"strings"
	"time"

	"github.com/hashicorp/cli"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

const modelPollInterval = 500 * time.Millisecond

// modelCall is one run of a "gangd model" subcommand. Name and version come from its first argument.
type modelCall struct {
	*terminal
	client        *client.Client
	args          []string
	name, version string
	asJSON        bool
	lastReport    string
}

// modelAction returns the response to print, or nil.
type modelAction func(ctx context.Context, c *modelCall) (any, error)

// usageError is a mistake in a subcommand's arguments.
type usageError string

func (e usageError) Error() string { return string(e) }

func modelCommands(t *terminal) []*command {
	return []*command{
		{
			name: "model", arguments: " SUBCOMMAND", flags: newFlags("model"), synopsis: "Manage model weights and container images",
			text:   "Stores versions of models, distributes them to nodes, and rolls them out. A VERSION\nis at least the first four digits of a digest.",
			action: func(context.Context, []string) int { return cli.RunResultHelp },
		},
		t.modelCommand("push", " NAME DIR", modelPush, "Upload a version of a model",
			"DIR is a plain directory, or a repository or snapshot in a Hugging Face cache. Only\n"+
				"missing data is sent, so repeat the command to resume. The first version becomes\ncurrent; later ones wait for a rollout or promotion."),
		t.modelCommand("list", "", modelList, "List models, images and their versions", "Lists every version in the registry."),
		t.modelCommand("status", " NAME[@VERSION]", modelStatus, "Show a model's versions, downloads and rollout",
			"Shows what uses each version, and the nodes that are downloading it or have failed to."),
		t.modelCommand("prefetch", " NAME[@VERSION]", modelPrefetch, "Download a version to nodes",
			"Downloads a version, by default the current one, before any gang needs it."),
		t.modelCommand("rollout", " NAME@VERSION", modelRollout, "Send a share of requests to a new version",
			"Prefetches the version, warms lanes, and then sends it a percentage of the new gangs\n"+
				"and videos of NAME. Repeat the command to change the percentage. The rollout\ncontinues if the command is interrupted."),
		t.modelCommand("promote", " NAME[@VERSION]", modelPromote, "Make a version current",
			"Sends all new requests to VERSION, by default the one that is being rolled out."),
		t.modelCommand("rollback", " NAME", modelRollback, "End a rollout, or undo the last promotion", "Accepted gangs and videos keep their version."),
		t.modelCommand("remove", " NAME[@VERSION]", modelRemove, "Delete a version or a model", "A version that an unfinished gang or video uses cannot be removed."),
		t.modelCommand("pull", " IMAGE", modelPull, "Import or update a template's container image",
			"Resolves the OCI reference IMAGE, imports the image if it is new, and makes it the\ncurrent version of the name image:IMAGE."),
	}
}

func (t *terminal) modelCommand(verb, arguments string, declare func(*flag.FlagSet) modelAction, synopsis, text string) *command {
	flags := newFlags("model " + verb)
	connect, act, c := t.addressFlag(flags), declare(flags), &modelCall{terminal: t}
	flags.BoolVar(&c.asJSON, "json", false, "Print the API response as JSON.")
	return &command{name: flags.Name(), arguments: arguments, flags: flags, synopsis: synopsis, text: text,
		action: func(ctx context.Context, args []string) int {
			if want := len(strings.Fields(arguments)); len(args) != want {
				return t.misuse("wrong number of arguments: expected %d, got %d", want, len(args))
			}
			var err error
			if c.client, err = connect(ctx); err != nil {
				return t.cannotConnect(ctx, err)
			}
			if c.args = args; len(args) > 0 {
				c.name, c.version = gang.SplitModel(args[0])
			}
			response, err := act(ctx, c)
			c.report("")
			if _, is := err.(usageError); is {
				return t.misuse("%v", err)
			} else if err != nil {
				return t.fail(ctx, err)
			}
			return c.show(response)
		},
	}
}

func modelList(*flag.FlagSet) modelAction {
	return func(ctx context.Context, c *modelCall) (any, error) { return c.client.Registry(ctx) }
}

func modelStatus(*flag.FlagSet) modelAction {
	return func(ctx context.Context, c *modelCall) (any, error) {
		m, err := c.client.RegistryModel(ctx, c.name)
		if err != nil || c.version == "" {
			return m, err
		}
		v, err := findVersion(m, c.version)
		m.Versions = []client.ModelVersion{v}
		return m, err
	}
}

func findVersion(m client.RegistryModel, prefix string) (client.ModelVersion, error) {
	for _, v := range m.Versions {
		if strings.HasPrefix(v.Digest, prefix) {
			return v, nil
		}
	}
	return client.ModelVersion{}, fmt.Errorf("version %s@%s is not in the registry", m.Name, prefix)
}

func modelRemove(flags *flag.FlagSet) modelAction {
	all := flags.Bool("all", false, "Remove NAME with all its versions.")
	return func(ctx context.Context, c *modelCall) (any, error) {
		if *all == (c.version != "") {
			return nil, usageError("specify either NAME@VERSION or -all NAME")
		}
		if *all {
			return c.client.RemoveModel(ctx, c.name)
		}
		return c.client.RemoveModelVersion(ctx, c.name, c.version)
	}
}

func modelPull(*flag.FlagSet) modelAction {
	return func(ctx context.Context, c *modelCall) (any, error) {
		return awaitImports(c.terminal, c.client, nil, func(waiting *client.Client) (any, error) { return waiting.PullImage(ctx, c.args[0]) })
	}
}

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
	t             *terminal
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

// ModelCommand implements "gangd model".
type ModelCommand struct{}

// Describe returns the command's name and help text.
func (*ModelCommand) Describe() Description {
	return Description{
		Name:      "model",
		Arguments: " SUBCOMMAND",
		Synopsis:  "Manage model weights and container images",
		Text:      "Stores versions of models, distributes them to nodes, and rolls them out. A VERSION\nis at least the first four digits of a digest.",
	}
}

// Flags declares the command's options.
func (*ModelCommand) Flags(*terminal, *flag.FlagSet) {}

// Run shows the help, which lists the subcommands.
func (*ModelCommand) Run(context.Context, *terminal, []string) int { return cli.RunResultHelp }

// subcommand holds the options that all subcommands of "gangd model" have. Each of them embeds it.
type subcommand struct {
	connector Connector
	asJSON    bool
}

// Flags declares the shared options.
func (cmd *subcommand) Flags(_ *terminal, flags *flag.FlagSet) {
	cmd.connector.Declare(flags)
	flags.BoolVar(&cmd.asJSON, "json", false, "Print the API response as JSON.")
}

// run checks the number of arguments against the description, connects, calls act, and prints its response.
func (cmd *subcommand) run(ctx context.Context, t *terminal, d Description, args []string, act modelAction) int {
	if want := len(strings.Fields(d.Arguments)); len(args) != want {
		return t.misuse("wrong number of arguments: expected %d, got %d", want, len(args))
	}
	agent, err := cmd.connector.Connect(ctx, t)
	if err != nil {
		return t.cannotConnect(ctx, err)
	}
	c := &modelCall{t: t, client: agent, args: args, asJSON: cmd.asJSON}
	if len(args) > 0 {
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
}

// ModelListCommand implements "gangd model list".
type ModelListCommand struct {
	subcommand
}

// Describe returns the command's name and help text.
func (*ModelListCommand) Describe() Description {
	return Description{
		Name:     "model list",
		Synopsis: "List models, images and their versions",
		Text:     "Lists every version in the registry.",
	}
}

// Run executes the command, and returns its exit code.
func (cmd *ModelListCommand) Run(ctx context.Context, t *terminal, args []string) int {
	return cmd.run(ctx, t, cmd.Describe(), args, cmd.list)
}

func (cmd *ModelListCommand) list(ctx context.Context, c *modelCall) (any, error) {
	return c.client.Registry(ctx)
}

// ModelStatusCommand implements "gangd model status".
type ModelStatusCommand struct {
	subcommand
}

// Describe returns the command's name and help text.
func (*ModelStatusCommand) Describe() Description {
	return Description{
		Name:      "model status",
		Arguments: " NAME[@VERSION]",
		Synopsis:  "Show a model's versions, downloads and rollout",
		Text:      "Shows what uses each version, and the nodes that are downloading it or have failed to.",
	}
}

// Run executes the command, and returns its exit code.
func (cmd *ModelStatusCommand) Run(ctx context.Context, t *terminal, args []string) int {
	return cmd.run(ctx, t, cmd.Describe(), args, cmd.status)
}

func (cmd *ModelStatusCommand) status(ctx context.Context, c *modelCall) (any, error) {
	m, err := c.client.RegistryModel(ctx, c.name)
	if err != nil || c.version == "" {
		return m, err
	}
	v, err := findVersion(m, c.version)
	m.Versions = []client.ModelVersion{v}
	return m, err
}

func findVersion(m client.RegistryModel, prefix string) (client.ModelVersion, error) {
	for _, v := range m.Versions {
		if strings.HasPrefix(v.Digest, prefix) {
			return v, nil
		}
	}
	return client.ModelVersion{}, fmt.Errorf("version %s@%s is not in the registry", m.Name, prefix)
}

// ModelRemoveCommand implements "gangd model remove".
type ModelRemoveCommand struct {
	subcommand
	all bool
}

// Describe returns the command's name and help text.
func (*ModelRemoveCommand) Describe() Description {
	return Description{
		Name:      "model remove",
		Arguments: " NAME[@VERSION]",
		Synopsis:  "Delete a version or a model",
		Text:      "A version that an unfinished gang or video uses cannot be removed.",
	}
}

// Flags declares the command's options.
func (cmd *ModelRemoveCommand) Flags(t *terminal, flags *flag.FlagSet) {
	cmd.subcommand.Flags(t, flags)
	flags.BoolVar(&cmd.all, "all", false, "Remove NAME with all its versions.")
}

// Run executes the command, and returns its exit code.
func (cmd *ModelRemoveCommand) Run(ctx context.Context, t *terminal, args []string) int {
	return cmd.run(ctx, t, cmd.Describe(), args, cmd.remove)
}

func (cmd *ModelRemoveCommand) remove(ctx context.Context, c *modelCall) (any, error) {
	if cmd.all == (c.version != "") {
		return nil, usageError("specify either NAME@VERSION or -all NAME")
	}
	if cmd.all {
		return c.client.RemoveModel(ctx, c.name)
	}
	return c.client.RemoveModelVersion(ctx, c.name, c.version)
}

// ModelPullCommand implements "gangd model pull".
type ModelPullCommand struct {
	subcommand
}

// Describe returns the command's name and help text.
func (*ModelPullCommand) Describe() Description {
	return Description{
		Name:      "model pull",
		Arguments: " IMAGE",
		Synopsis:  "Import or update a template's container image",
		Text:      "Resolves the OCI reference IMAGE, imports the image if it is new, and makes it the\ncurrent version of the name image:IMAGE.",
	}
}

// Run executes the command, and returns its exit code.
func (cmd *ModelPullCommand) Run(ctx context.Context, t *terminal, args []string) int {
	return cmd.run(ctx, t, cmd.Describe(), args, cmd.pull)
}

func (cmd *ModelPullCommand) pull(ctx context.Context, c *modelCall) (any, error) {
	return awaitImports(c.t, c.client, nil, func(waiting *client.Client) (any, error) { return waiting.PullImage(ctx, c.args[0]) })
}

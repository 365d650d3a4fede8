package models

import (
	"context"
	"flag"
	"fmt"
	"strings"
	"time"

	"github.com/hashicorp/cli"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/connect"
	"github.com/gangd/gangd/internal/command/internal/imageimport"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/gang"
)

const modelPollInterval = 500 * time.Millisecond

// modelCall holds the state of one run of a subcommand. name and version are parsed from its first argument.
type modelCall struct {
	t             *terminal.Terminal
	client        *client.Client
	args          []string
	name, version string
	asJSON        bool
	lastReport    string
}

// modelAction performs a subcommand, and returns the response to print.
type modelAction func(ctx context.Context, c *modelCall) (any, error)

// usageError is an error in a subcommand's arguments.
type usageError string

func (e usageError) Error() string { return string(e) }

// Command implements "gangd model".
type Command struct{}

// Describe returns the command's name and help text.
func (*Command) Describe() cmdline.Description {
	return cmdline.Description{
		Name:      "model",
		Arguments: " SUBCOMMAND",
		Synopsis:  "Manage model weights and container images",
		Text:      "Stores versions of models, distributes them to nodes, and rolls them out. A VERSION\nis at least the first four digits of a digest.",
	}
}

// Flags declares the command's options.
func (*Command) Flags(*terminal.Terminal, *flag.FlagSet) {}

// Run shows the help, which lists the subcommands.
func (*Command) Run(context.Context, *terminal.Terminal, []string) int { return cli.RunResultHelp }

// subcommand holds the options that all subcommands of "gangd model" have. Each of them embeds it.
type subcommand struct {
	connector connect.Connector
	asJSON    bool
}

// Flags declares the shared options.
func (cmd *subcommand) Flags(_ *terminal.Terminal, flags *flag.FlagSet) {
	cmd.connector.Declare(flags)
	flags.BoolVar(&cmd.asJSON, "json", false, "Print the API response as JSON.")
}

// run checks the number of arguments against the description, connects, calls act, and prints its response.
func (cmd *subcommand) run(ctx context.Context, t *terminal.Terminal, d cmdline.Description, args []string, act modelAction) int {
	if want := len(strings.Fields(d.Arguments)); len(args) != want {
		return cmdline.UsageError(t, "wrong number of arguments: expected %d, got %d", want, len(args))
	}
	agent, err := cmd.connector.Connect(ctx, t)
	if err != nil {
		return cmdline.FailConnect(ctx, t, err)
	}
	c := &modelCall{t: t, client: agent, args: args, asJSON: cmd.asJSON}
	if len(args) > 0 {
		c.name, c.version = gang.SplitModel(args[0])
	}
	response, err := act(ctx, c)
	c.report("")
	if _, isUsageError := err.(usageError); isUsageError {
		return cmdline.UsageError(t, "%v", err)
	} else if err != nil {
		return cmdline.Fail(ctx, t, err)
	}
	return c.show(response)
}

// ListCommand implements "gangd model list".
type ListCommand struct {
	subcommand
}

// Describe returns the command's name and help text.
func (*ListCommand) Describe() cmdline.Description {
	return cmdline.Description{
		Name:     "model list",
		Synopsis: "List models, images and their versions",
		Text:     "Lists every version in the registry.",
	}
}

// Run executes the command, and returns its exit code.
func (cmd *ListCommand) Run(ctx context.Context, t *terminal.Terminal, args []string) int {
	return cmd.run(ctx, t, cmd.Describe(), args, cmd.list)
}

func (cmd *ListCommand) list(ctx context.Context, c *modelCall) (any, error) {
	return c.client.Registry(ctx)
}

// StatusCommand implements "gangd model status".
type StatusCommand struct {
	subcommand
}

// Describe returns the command's name and help text.
func (*StatusCommand) Describe() cmdline.Description {
	return cmdline.Description{
		Name:      "model status",
		Arguments: " NAME[@VERSION]",
		Synopsis:  "Show a model's versions, downloads and rollout",
		Text:      "Shows what uses each version, and the nodes that are downloading it or have failed to.",
	}
}

// Run executes the command, and returns its exit code.
func (cmd *StatusCommand) Run(ctx context.Context, t *terminal.Terminal, args []string) int {
	return cmd.run(ctx, t, cmd.Describe(), args, cmd.status)
}

func (cmd *StatusCommand) status(ctx context.Context, c *modelCall) (any, error) {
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

// RemoveCommand implements "gangd model remove".
type RemoveCommand struct {
	subcommand
	all bool
}

// Describe returns the command's name and help text.
func (*RemoveCommand) Describe() cmdline.Description {
	return cmdline.Description{
		Name:      "model remove",
		Arguments: " NAME[@VERSION]",
		Synopsis:  "Delete a version or a model",
		Text:      "A version that an unfinished gang or video uses cannot be removed.",
	}
}

// Flags declares the command's options.
func (cmd *RemoveCommand) Flags(t *terminal.Terminal, flags *flag.FlagSet) {
	cmd.subcommand.Flags(t, flags)
	flags.BoolVar(&cmd.all, "all", false, "Remove NAME with all its versions.")
}

// Run executes the command, and returns its exit code.
func (cmd *RemoveCommand) Run(ctx context.Context, t *terminal.Terminal, args []string) int {
	return cmd.run(ctx, t, cmd.Describe(), args, cmd.remove)
}

func (cmd *RemoveCommand) remove(ctx context.Context, c *modelCall) (any, error) {
	if cmd.all == (c.version != "") {
		return nil, usageError("specify either NAME@VERSION or -all NAME")
	}
	if cmd.all {
		return c.client.RemoveModel(ctx, c.name)
	}
	return c.client.RemoveModelVersion(ctx, c.name, c.version)
}

// PullCommand implements "gangd model pull".
type PullCommand struct {
	subcommand
}

// Describe returns the command's name and help text.
func (*PullCommand) Describe() cmdline.Description {
	return cmdline.Description{
		Name:      "model pull",
		Arguments: " IMAGE",
		Synopsis:  "Import or update a template's container image",
		Text:      "Resolves the OCI reference IMAGE, imports the image if it is new, and makes it the\ncurrent version of the name image:IMAGE.",
	}
}

// Run executes the command, and returns its exit code.
func (cmd *PullCommand) Run(ctx context.Context, t *terminal.Terminal, args []string) int {
	return cmd.run(ctx, t, cmd.Describe(), args, cmd.pull)
}

func (cmd *PullCommand) pull(ctx context.Context, c *modelCall) (any, error) {
	return imageimport.Await(c.t, c.client, nil, func(waiting *client.Client) (any, error) { return waiting.PullImage(ctx, c.args[0]) })
}

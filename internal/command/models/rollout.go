package models

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/retry"
)

// PrefetchCommand implements "gangd model prefetch".
type PrefetchCommand struct {
	subcommand
	nodes     cmdline.StringList
	nodeCount int
	detach    bool
}

// Describe returns the command's name and help text.
func (*PrefetchCommand) Describe() cmdline.Description {
	return cmdline.Description{
		Name:      "model prefetch",
		Arguments: " NAME[@VERSION]",
		Synopsis:  "Download a version to nodes",
		Text:      "Downloads a version, by default the current one, before any gang needs it.",
	}
}

// Flags declares the command's options.
func (cmd *PrefetchCommand) Flags(t *terminal.Terminal, flags *flag.FlagSet) {
	cmd.subcommand.Flags(t, flags)
	flags.Var(&cmd.nodes, "node", "Download to the node with this `NAME` or ID. May be repeated.")
	flags.IntVar(&cmd.nodeCount, "nodes", 0, "Download to `N` nodes. Default: all.")
	flags.BoolVar(&cmd.detach, "detach", false, "Do not wait for the downloads.")
}

// Run executes the command, and returns its exit code.
func (cmd *PrefetchCommand) Run(ctx context.Context, t *terminal.Terminal, args []string) int {
	return cmd.run(ctx, t, cmd.Describe(), args, cmd.prefetch)
}

func (cmd *PrefetchCommand) prefetch(ctx context.Context, c *modelCall) (any, error) {
	if len(cmd.nodes) > 0 && cmd.nodeCount != 0 {
		return nil, usageError("specify only one of -node and -nodes")
	}
	m, err := c.client.PrefetchModel(ctx, c.name, client.PrefetchRequest{Version: c.version, Nodes: cmd.nodes, Count: cmd.nodeCount})
	if err != nil || cmd.detach {
		return m, err
	}
	version := cmp.Or(c.version, m.Current)
	return c.await(ctx, m, func(m client.RegistryModel) (string, error) {
		v, err := findVersion(m, version)
		if err != nil {
			return "", err
		}
		return prefetchProgress(slices.DeleteFunc(slices.Clone(v.Usage.Nodes), func(n client.VersionCopy) bool {
			return len(cmd.nodes) > 0 && !slices.Contains(cmd.nodes, n.Name) && !slices.Contains(cmd.nodes, n.Node)
		}))
	})
}

// prefetchProgress describes unfinished downloads. Once all have ended it returns "", with an error if any has failed.
func prefetchProgress(all []client.VersionCopy) (string, error) {
	ready, failed := copiesIn(all, "ready"), copiesIn(all, "failed")
	switch {
	case len(all) == 0:
		return "", errors.New("no node is downloading the version: check that nodes are ready and have a weights cache")
	case len(ready)+len(failed) < len(all):
		return fmt.Sprintf("%d of %d nodes have the files", len(ready), len(all)), nil
	case len(failed) > 0:
		return "", fmt.Errorf("the download failed on %d of %d nodes; %s: %s", len(failed), len(all), failed[0].Name, failed[0].Reason)
	}
	return "", nil
}

// RolloutCommand implements "gangd model rollout".
type RolloutCommand struct {
	subcommand
	req    client.RolloutRequest
	detach bool
}

// Describe returns the command's name and help text.
func (*RolloutCommand) Describe() cmdline.Description {
	return cmdline.Description{
		Name:      "model rollout",
		Arguments: " NAME@VERSION",
		Synopsis:  "Send a share of requests to a new version",
		Text: "Prefetches the version, checks that it loads, and then sends it a percentage of the\n" +
			"new gangs and videos of NAME. A video that fails on it is rendered again on the current\n" +
			"version, and the rollout halts if that recurs. Repeat the command to change the\n" +
			"percentage. The rollout continues if the command is interrupted.",
	}
}

// Flags declares the command's options.
func (cmd *RolloutCommand) Flags(t *terminal.Terminal, flags *flag.FlagSet) {
	cmd.subcommand.Flags(t, flags)
	flags.IntVar(&cmd.req.Percent, "percent", 10, "Send `N` percent of new requests to the version.")
	flags.IntVar(&cmd.req.Nodes, "nodes", 0, "Prefetch to `N` nodes. Default: all.")
	flags.IntVar(&cmd.req.WarmLanes, "warm", 0, "Load the version in `N` lanes before it receives requests.")
	flags.StringVar(&cmd.req.Template, "template", "", "The template `NAME` of those lanes. Default: that of the video model.")
	flags.IntVar(&cmd.req.LaneGPUs, "lane-gpus", 0, "Give each of those lanes `N` GPUs. Default: as for the video model.")
	flags.BoolVar(&cmd.detach, "detach", false, "Do not wait until the version receives requests.")
}

// Run executes the command, and returns its exit code.
func (cmd *RolloutCommand) Run(ctx context.Context, t *terminal.Terminal, args []string) int {
	return cmd.run(ctx, t, cmd.Describe(), args, cmd.rollout)
}

func (cmd *RolloutCommand) rollout(ctx context.Context, c *modelCall) (any, error) {
	cmd.req.Version = c.version
	if c.version == "" {
		return nil, usageError(`expected NAME@VERSION; "gangd model list" shows the versions`)
	}
	m, err := c.client.RollOutModel(ctx, c.name, cmd.req)
	if err != nil || cmd.detach {
		return m, err
	}
	return c.await(ctx, m, func(m client.RegistryModel) (string, error) {
		switch r := m.Rollout; {
		case strings.HasPrefix(m.Current, c.version):
		case r == nil || !strings.HasPrefix(r.Version, c.version):
			return "", errors.New("the rollout was rolled back")
		case r.Phase == client.RolloutHalted:
			return "", fmt.Errorf("the rollout has halted, and the current version serves all requests: %s", r.Reason)
		case r.Phase != client.RolloutServing:
			return rolloutText(r), nil
		}
		return "", nil
	})
}

// PromoteCommand implements "gangd model promote".
type PromoteCommand struct {
	subcommand
}

// Describe returns the command's name and help text.
func (*PromoteCommand) Describe() cmdline.Description {
	return cmdline.Description{
		Name:      "model promote",
		Arguments: " NAME[@VERSION]",
		Synopsis:  "Make a version current",
		Text:      "Sends all new requests to VERSION, by default the one that is being rolled out. Only a\nrollout checks that a version works.",
	}
}

// Run executes the command, and returns its exit code.
func (cmd *PromoteCommand) Run(ctx context.Context, t *terminal.Terminal, args []string) int {
	return cmd.run(ctx, t, cmd.Describe(), args, cmd.promote)
}

func (cmd *PromoteCommand) promote(ctx context.Context, c *modelCall) (any, error) {
	return c.client.PromoteModel(ctx, c.name, c.version)
}

// RollbackCommand implements "gangd model rollback".
type RollbackCommand struct {
	subcommand
}

// Describe returns the command's name and help text.
func (*RollbackCommand) Describe() cmdline.Description {
	return cmdline.Description{
		Name:      "model rollback",
		Arguments: " NAME",
		Synopsis:  "End a rollout, or undo the last promotion",
		Text:      "Accepted gangs and videos keep their version.",
	}
}

// Run executes the command, and returns its exit code.
func (cmd *RollbackCommand) Run(ctx context.Context, t *terminal.Terminal, args []string) int {
	return cmd.run(ctx, t, cmd.Describe(), args, cmd.rollback)
}

func (cmd *RollbackCommand) rollback(ctx context.Context, c *modelCall) (any, error) {
	if c.version != "" {
		return nil, usageError(`rollback takes no version; use "gangd model promote" to select one`)
	}
	return c.client.RollBackModel(ctx, c.name)
}

// await polls a model, and shows the text that describeWait returns, until that text is empty.
func (c *modelCall) await(ctx context.Context, m client.RegistryModel, describeWait func(client.RegistryModel) (string, error)) (client.RegistryModel, error) {
	for {
		text, err := describeWait(m)
		if text == "" {
			return m, err
		}
		c.report(text)
		if err := retry.Sleep(ctx, modelPollInterval); err != nil {
			return m, err
		}
		if next, err := c.client.RegistryModel(ctx, c.name); err == nil {
			m = next
		} else if client.ErrorCode(err) != client.CodeNotLeading {
			return m, err
		}
	}
}

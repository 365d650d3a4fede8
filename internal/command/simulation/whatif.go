package simulation

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/sim/whatif"
	"github.com/gangd/gangd/internal/timespan"
)

const defaultPeriod = 7 * 24 * time.Hour

// WhatIfCommand implements "gangd whatif".
type WhatIfCommand struct {
	nodes      []nodesOption
	configPath string
	since      time.Time
	asJSON     bool
}

// nodesOption is one -nodes option, as it was typed and parsed.
type nodesOption struct {
	text    string
	changes []whatif.NodeChange
}

// Describe returns the command's name and help text.
func (*WhatIfCommand) Describe() cmdline.Description {
	return cmdline.Description{
		Name:     "whatif",
		Synopsis: "Replay the cluster's history with other nodes or policy",
		Text: "Replays the cluster's recent gangs in the simulator, with its own nodes, policy and\n" +
			"load times, and again with your changes. Prints the waits and GPU time of both beside\n" +
			"the measured ones. Changes nothing in the cluster. Needs an operator or viewer token.\n\n" +
			"  gangd whatif -nodes +4\n" +
			"  gangd whatif -since 30d -nodes -2 -nodes +4:H100,-8:A100\n" +
			"  echo 'tenant \"lab\" { guaranteed = 16 }' | gangd whatif -config -",
	}
}

// Flags declares the command's options.
func (cmd *WhatIfCommand) Flags(t *terminal.Terminal, f *flag.FlagSet) {
	f.Func("nodes", "Add or remove nodes. A `CHANGE` is +N or -N, and optionally :GPU or :POOL. The default\n"+
		"is the most common kind of node. Join changes with commas to combine them, or repeat\n"+
		"the option to compare them.", func(text string) error {
		changes, err := whatif.ParseNodeChanges(text)
		cmd.nodes = append(cmd.nodes, nodesOption{text, changes})
		return err
	})
	cmdline.SingleValueVar(f, &cmd.configPath, "config", "Apply the tier, organization, tenant, fairness, model and start blocks in `FILE`, or -\n"+
		"for standard input. Omitted settings stay as they are. A scenario's node blocks add\nnodes.")
	timespan.PastVar(f, &cmd.since, "since", t.Now, "Replay the period since `TIME`: an age such as 12h or 30d, a UTC date, or an RFC 3339\ntime. Default: 7d.")
	f.BoolVar(&cmd.asJSON, "json", false, "Print the figures as JSON, with every tenant's waits.")
}

// Check validates the options and arguments.
func (cmd *WhatIfCommand) Check(args []string) error {
	if len(args) > 0 {
		return fmt.Errorf("unexpected argument %q: give changes with -nodes or -config", args[0])
	}
	return nil
}

// Run executes the command, and returns its exit code.
func (cmd *WhatIfCommand) Run(ctx context.Context, t *terminal.Terminal, c *client.Client, _ []string) int {
	var amendment []byte
	if cmd.configPath != "" {
		var err error
		amendment, err = cmdline.ReadFile(t, cmd.configPath)
		if err != nil {
			return cmdline.FailInput(t, err)
		}
	}
	h, err := fetchHistory(ctx, c, cmp.Or(cmd.since, t.Now().Add(-defaultPeriod)))
	if err != nil {
		return cmdline.Fail(ctx, t, err)
	}
	if h.Length() < 0 {
		return cmdline.UsageError(t, "-since must be in the past")
	}
	current := h.Scenario()
	variants, err := cmd.variants(current, amendment)
	if err != nil {
		return cmdline.FailInput(t, err)
	}
	result, err := compareVariants(ctx, t, h, current, variants)
	if err != nil {
		return cmdline.Fail(ctx, t, err)
	}
	for _, warning := range result.warnings(h.ModelsWithoutLoadTime()) {
		fmt.Fprintln(t.Err, warning)
	}
	if cmd.asJSON {
		return t.PrintJSON(result)
	}
	if result.Gangs > 0 {
		result.print(t)
	}
	return exit.OK
}

func fetchHistory(ctx context.Context, c *client.Client, start time.Time) (*whatif.History, error) {
	stream, err := c.History(ctx, start)
	if client.ErrorCode(err) == client.CodeForbidden {
		return nil, cmdline.WithCode(client.CodeForbidden, errors.New("whatif replays the gangs of all tenants, so it needs an operator or viewer token"))
	}
	if err != nil {
		return nil, err
	}
	defer stream.Close()
	return whatif.Read(stream, start)
}

// variant is a changed cluster.
type variant struct {
	// title heads its column, and description completes the phrase "With ...".
	title, description string
	scenario           *config.Scenario
}

// variants returns one cluster for each -nodes option, or a single one for -config alone.
func (cmd *WhatIfCommand) variants(current *config.Scenario, amendment []byte) ([]variant, error) {
	var common []string
	if cmd.configPath != "" {
		var err error
		current, err = current.Amended(cmdline.FileName(cmd.configPath), amendment)
		if err != nil {
			return nil, err
		}
		common = []string{"the changed configuration"}
		if len(cmd.nodes) == 0 {
			return []variant{{"Changed", common[0], current}}, nil
		}
	}
	var out []variant
	for _, option := range cmd.nodes {
		changed := current.Clone()
		var parts []string
		for _, change := range option.changes {
			description, err := change.Apply(changed)
			if err != nil {
				return nil, fmt.Errorf("invalid -nodes %s: %w", option.text, err)
			}
			parts = append(parts, description)
		}
		out = append(out, variant{"Nodes " + option.text, strings.Join(append(parts, common...), " and "), changed})
	}
	return out, nil
}

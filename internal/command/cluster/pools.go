package cluster

import (
	"context"
	"flag"
	"fmt"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/terminal"
)

// PoolsCommand implements "gangd pools".
type PoolsCommand struct {
	asJSON bool
}

// Describe returns the command's name and help text.
func (*PoolsCommand) Describe() cmdline.Description {
	return cmdline.Description{
		Name:     "pools",
		Synopsis: "Show capacity pools and their wanted sizes",
		Text: "Shows the nodes of each capacity pool, the count that the Nomad Autoscaler should set,\n" +
			"and the reason for it. Pending nodes are ordered or booting, and are included in the cost.",
	}
}

// Flags declares the command's options.
func (cmd *PoolsCommand) Flags(_ *terminal.Terminal, flags *flag.FlagSet) {
	flags.BoolVar(&cmd.asJSON, "json", false, "Print the API response as JSON.")
}

// Check validates the options and arguments.
func (cmd *PoolsCommand) Check(args []string) error {
	return cmdline.ExactArgs(args, 0, "pools takes no arguments")
}

// Run executes the command, and returns its exit code.
func (cmd *PoolsCommand) Run(ctx context.Context, t *terminal.Terminal, c *client.Client, _ []string) int {
	pools, err := c.Pools(ctx)
	if err != nil {
		return cmdline.Fail(ctx, t, err)
	}
	if cmd.asJSON {
		return t.PrintJSON(pools)
	}
	showPools(t, pools)
	return exit.OK
}

func showPools(t *terminal.Terminal, all client.Pools) {
	if len(all.Pools) == 0 {
		fmt.Fprintln(t.Out, "No capacity pools are configured")
		return
	}
	rows := [][]string{{"Pool", "Node", "Range", "Ready", "Pending", "Draining", "Wanted", "Boot", "Cost/h"}}
	var reasons [][2]string
	for _, p := range all.Pools {
		rows = append(rows, poolRow(p))
		reasons = append(reasons, [2]string{p.Name, p.Reason})
	}
	fmt.Fprintln(t.Out, display.Table(rows))
	limit := "no limit"
	if all.MaxHourlyCost > 0 {
		limit = fmt.Sprintf("limit %.2f", all.MaxHourlyCost)
	}
	fmt.Fprintf(t.Out, "\nHourly cost: %.2f (%s)\n", all.HourlyCost, limit)
	t.Section("Reasons", display.KeyValues(reasons))
}

func poolRow(p client.PoolStatus) []string {
	node := fmt.Sprintf("%d x %s", p.GPUsPerNode, p.GPU)
	ready := fmt.Sprint(p.Ready)
	pending := fmt.Sprint(p.Pending)
	if p.Spot {
		node += ", spot"
	}
	if p.Unavailable > 0 {
		ready += fmt.Sprintf(" (+%d unavailable)", p.Unavailable)
	}
	if p.Overdue > 0 {
		pending += fmt.Sprintf(" (%d overdue)", p.Overdue)
	}
	return []string{
		p.Name, node, fmt.Sprintf("%d-%d", p.Min, p.Max), ready, pending, fmt.Sprint(p.Draining), fmt.Sprint(p.Wanted),
		display.Duration(time.Duration(p.BootMillis) * time.Millisecond), fmt.Sprintf("%.2f", p.HourlyCost),
	}
}

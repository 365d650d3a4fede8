package clustercheck

import (
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/check"
	"github.com/gangd/gangd/internal/command/internal/buildinfo"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/connect"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/timespan"
	"github.com/gangd/gangd/jobspecs"
)

type checkOptions struct {
	nodes                  cmdline.StringList
	domain, report         string
	template, tenant, tier string
	wait                   time.Duration
	asJSON, printTemplate  bool
}

func (o *checkOptions) declare(flags *flag.FlagSet) {
	flags.Var(&o.nodes, "node", "Check the node with this `NAME` or ID. May be repeated.")
	flags.StringVar(&o.domain, "domain", "", "Check the nodes of the topology domain `LEVEL=NAME`.")
	flags.StringVar(&o.report, "report", "gangd-check.json", "Write the report to this `FILE`, unless it is \"\". It has versions, topology and results,\nalso after a failure, and no secrets. Attach it to a bug report.")
	flags.StringVar(&o.template, "template", check.Template, "The Nomad job `ID` of the template.")
	flags.StringVar(&o.tenant, "tenant", check.Template, "Run the gangs as the tenant with this `NAME`. Policy must allow it the template and\nthe tier.")
	flags.StringVar(&o.tier, "tier", "background", "Run the gangs in the tier with this `NAME`. A higher tier preempts other gangs.")
	timespan.Var(flags, &o.wait, "wait", 10*time.Minute, "Give up on a gang that has been queued for this `DURATION`. A node that stays busy is\na finding.")
	flags.BoolVar(&o.asJSON, "json", false, "Print the report as JSON.")
	flags.BoolVar(&o.printTemplate, "print-template", false, "Print the template as a Nomad job, and exit.")
}

// Command implements "gangd check".
type Command struct {
	options   checkOptions
	connector connect.Connector
}

// Describe returns the command's name and help text.
func (*Command) Describe() cmdline.Description {
	return cmdline.Description{
		Name:     "check",
		Synopsis: "Test GPUs, the network, checkpoints and the blob store",
		Text: "Runs gangs that verify and time each GPU, measure all-reduce within nodes and between\n" +
			"pairs, and save and resume a checkpoint. Checks all ready nodes by default, and waits\n" +
			"for busy ones. Exits with 1 on a finding. Ctrl-C cancels the gangs.\n\n" +
			"Needs an operator token, PyTorch on the nodes or in an image, and the template:\n\n" +
			"  " + check.Register,
	}
}

// Flags declares the command's options.
func (cmd *Command) Flags(_ *terminal.Terminal, flags *flag.FlagSet) {
	cmd.connector.Declare(flags)
	cmd.options.declare(flags)
}

// Run executes the command, and returns its exit code.
func (cmd *Command) Run(ctx context.Context, t *terminal.Terminal, args []string) int {
	switch {
	case len(args) > 0:
		return cmdline.UsageError(t, "check takes no arguments; select nodes with -node")
	case cmd.options.wait <= 0:
		return cmdline.UsageError(t, "-wait must be positive")
	case cmd.options.printTemplate:
		fmt.Fprint(t.Out, jobspecs.CheckTemplate())
		return exit.OK
	}
	if _, err := os.Stat(filepath.Dir(cmd.options.report)); err != nil {
		return cmdline.UsageError(t, "-report: %v", err)
	}
	c, err := cmd.connector.Connect(ctx, t)
	if err != nil {
		return cmdline.FailConnect(ctx, t, err)
	}
	report, err := runCheck(ctx, t, c, cmd.options)
	return reportOutcome(ctx, t, report, err, cmd.options)
}

// runCheck runs all tests. It returns a report even with an error, because a bug report needs it most then.
func runCheck(ctx context.Context, t *terminal.Terminal, c *client.Client, o checkOptions) (check.Report, error) {
	run := &checkRun{checkOptions: o, terminal: t, client: c, plan: check.NewPlan(nil, nil)}
	err := run.prepare(ctx)
	if err == nil {
		err = run.runAll(ctx)
	}
	report := run.plan.Report()
	report.Time = t.Now().UTC().Truncate(time.Second)
	report.Gangd = buildinfo.String()
	report.Inventory = run.inventory
	if err != nil {
		report.Passed = false
		report.Error = redact(err.Error())
	}
	return report, err
}

func reportOutcome(ctx context.Context, t *terminal.Terminal, report check.Report, runErr error, o checkOptions) int {
	code := exit.OK
	switch {
	case runErr != nil:
		code = cmdline.Fail(ctx, t, runErr)
	case o.asJSON:
		t.PrintJSON(report)
	default:
		showCheck(t, report)
	}
	if err := writeCheckReport(t, o.report, report); err != nil {
		return cmdline.Fail(ctx, t, err)
	}
	if code == exit.OK && !report.Passed {
		return exit.Refused
	}
	return code
}

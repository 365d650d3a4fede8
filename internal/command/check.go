package command

import (
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/check"
	"github.com/gangd/gangd/internal/timespan"
	"github.com/gangd/gangd/jobspecs"
)

type checkOptions struct {
	nodes                  paths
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

// CheckCommand implements "gangd check".
type CheckCommand struct {
	options   checkOptions
	connector Connector
}

// Describe returns the command's name and help text.
func (*CheckCommand) Describe() Description {
	return Description{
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
func (cmd *CheckCommand) Flags(_ *terminal, flags *flag.FlagSet) {
	cmd.connector.Declare(flags)
	cmd.options.declare(flags)
}

// Run executes the command, and returns its exit code.
func (cmd *CheckCommand) Run(ctx context.Context, t *terminal, args []string) int {
	switch {
	case len(args) > 0:
		return t.misuse("check takes no arguments; select nodes with -node")
	case cmd.options.wait <= 0:
		return t.misuse("-wait must be positive")
	case cmd.options.printTemplate:
		fmt.Fprint(t.out, jobspecs.CheckTemplate())
		return exitOK
	}
	if _, err := os.Stat(filepath.Dir(cmd.options.report)); err != nil {
		return t.misuse("-report: %v", err)
	}
	c, err := cmd.connector.Connect(ctx, t)
	if err != nil {
		return t.cannotConnect(ctx, err)
	}
	report, err := t.check(ctx, c, cmd.options)
	return t.concludeCheck(ctx, report, err, cmd.options)
}

// check returns a report even with an error, because a bug report needs it most then.
func (t *terminal) check(ctx context.Context, c *client.Client, o checkOptions) (check.Report, error) {
	run := &checkRun{checkOptions: o, terminal: t, client: c, plan: check.NewPlan(nil, nil)}
	err := run.prepare(ctx)
	if err == nil {
		err = run.all(ctx)
	}
	report := run.plan.Report()
	report.Time = t.now().UTC().Truncate(time.Second)
	report.Gangd = versionText()
	report.Inventory = run.inventory
	if err != nil {
		report.Passed = false
		report.Error = redact(err.Error())
	}
	return report, err
}

func (t *terminal) concludeCheck(ctx context.Context, report check.Report, stopped error, o checkOptions) int {
	code := exitOK
	switch {
	case stopped != nil:
		code = t.fail(ctx, stopped)
	case o.asJSON:
		t.printJSON(report)
	default:
		t.showCheck(report)
	}
	if err := t.writeCheckReport(o.report, report); err != nil {
		return t.fail(ctx, err)
	}
	if code == exitOK && !report.Passed {
		return exitRefused
	}
	return code
}

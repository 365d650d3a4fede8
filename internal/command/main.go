package command

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"syscall"

	"github.com/hashicorp/cli"

	"github.com/gangd/gangd/internal/command/cluster"
	"github.com/gangd/gangd/internal/command/clustercheck"
	"github.com/gangd/gangd/internal/command/gangs/control"
	"github.com/gangd/gangd/internal/command/gangs/download"
	"github.com/gangd/gangd/internal/command/gangs/inspect"
	"github.com/gangd/gangd/internal/command/gangs/logs"
	"github.com/gangd/gangd/internal/command/gangs/remote"
	"github.com/gangd/gangd/internal/command/gangs/run"
	"github.com/gangd/gangd/internal/command/gangs/submit"
	"github.com/gangd/gangd/internal/command/internal/buildinfo"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/command/models"
	"github.com/gangd/gangd/internal/command/moderate"
	"github.com/gangd/gangd/internal/command/server"
	"github.com/gangd/gangd/internal/command/simulation"
	"github.com/gangd/gangd/internal/command/tenants"
	"github.com/gangd/gangd/internal/command/version"
	"github.com/gangd/gangd/internal/command/videos"
	"github.com/gangd/gangd/internal/safetext"
)

// Main runs the command line args and returns the process exit code.
func Main(buildVersion, buildCommit string, args []string) int {
	buildinfo.Version = buildVersion
	buildinfo.Commit = buildCommit
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	return execute(ctx, terminal.Standard(), args)
}

// execute runs one command line, and returns the exit code.
func execute(ctx context.Context, t *terminal.Terminal, args []string) int {
	t.Out = safetext.NewWriter(t.Out)
	t.Err = safetext.NewWriter(t.Err)
	if len(args) == 2 && args[0] == "help" && topic(args[1]) != "" {
		fmt.Fprint(t.Out, topic(args[1]))
		return exit.OK
	}
	if len(args) > 0 && args[0] == "help" {
		args = append(slices.Clone(args[1:]), "-h")
	}
	c := cli.NewCLI("gangd", buildinfo.String())
	c.Args = args
	c.HelpWriter = t.Out
	c.ErrorWriter = t.Err
	c.Commands = commands(ctx, t)
	c.HelpFunc = help
	if name := c.Subcommand(); name != "" && c.Commands[name] == nil && t.Getenv("COMP_LINE") == "" {
		fmt.Fprintf(t.Err, "Error: unknown command %q\n\n", name)
	}
	code, err := c.Run()
	switch {
	case err != nil:
		fmt.Fprintln(t.Err, "Error:", err)
		return exit.Usage
	case code == 127 && c.Commands[c.Subcommand()] == nil: // no such command
		return exit.Usage
	}
	return code
}

// allCommands returns a new value of every command. A top-level command must also be listed in commandGroups.
func allCommands() []cmdline.Command {
	return []cmdline.Command{
		new(run.Command),
		cmdline.WithClient(new(submit.Command)),
		cmdline.WithClient(new(videos.Command)),
		cmdline.WithClient(new(run.RerunCommand)),
		cmdline.WithClient(new(submit.PlanCommand)),
		new(submit.ValidateCommand),

		cmdline.WithClient(new(inspect.StatusCommand)),
		cmdline.WithClient(new(inspect.ExplainCommand)),
		cmdline.WithClient(new(inspect.WaitCommand)),
		cmdline.WithClient(new(logs.Command)),
		cmdline.WithClient(new(download.Command)),
		cmdline.WithClient(new(download.CatCommand)),
		cmdline.WithClient(new(remote.ExecCommand)),
		cmdline.WithClient(new(remote.ForwardCommand)),

		cmdline.WithClient(new(control.CancelCommand)),
		cmdline.WithClient(new(control.PauseCommand)),
		cmdline.WithClient(new(control.DeleteCommand)),
		cmdline.WithClient(new(control.HoldCommand)),
		cmdline.WithClient(new(control.ReleaseCommand)),
		cmdline.WithClient(new(control.ReorderCommand)),
		cmdline.WithClient(new(control.UpdateCommand)),

		cmdline.WithClient(new(cluster.NodesCommand)),
		cmdline.WithClient(new(cluster.PoolsCommand)),
		cmdline.WithClient(new(cluster.MaintenanceCommand)),
		cmdline.WithClient(new(cluster.QuarantineCommand)),
		new(clustercheck.Command),

		cmdline.WithClient(new(tenants.SharesCommand)),
		cmdline.WithClient(new(tenants.UsageCommand)),
		cmdline.WithClient(new(tenants.TokenCommand)),
		cmdline.WithClient(new(tenants.WebhooksCommand)),

		new(models.Command),
		new(models.PushCommand),
		new(models.ListCommand),
		new(models.StatusCommand),
		new(models.PrefetchCommand),
		new(models.RolloutCommand),
		new(models.PromoteCommand),
		new(models.RollbackCommand),
		new(models.RemoveCommand),
		new(models.PullCommand),

		new(server.AgentCommand),
		new(server.DevCommand),
		cmdline.WithClient(new(server.DoctorCommand)),

		new(simulation.SimCommand),
		new(simulation.TraceCommand),
		cmdline.WithClient(new(simulation.WhatIfCommand)),
		new(moderate.Command),
		new(moderate.FingerprintCommand),
		new(version.Command),
	}
}

// commands returns the factories that hashicorp/cli needs, by command name.
func commands(ctx context.Context, t *terminal.Terminal) map[string]cli.CommandFactory {
	factories := map[string]cli.CommandFactory{}
	for _, cmd := range allCommands() {
		adapter := cmdline.NewAdapter(ctx, t, cmd)
		factories[adapter.Description.Name] = func() (cli.Command, error) { return adapter, nil }
	}
	return factories
}

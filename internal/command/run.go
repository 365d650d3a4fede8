// Package command implements the gangd command line.
package command

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"github.com/hashicorp/cli"
	"golang.org/x/term"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/safetext"
)

// Exit codes.
const (
	exitOK          = 0
	exitRefused     = 1 // refused, failed, or not to be had
	exitUsage       = 2 // a wrong command line, or input that cannot be read
	exitInterrupted = 130
)

// Main runs the command line args and returns the process exit code.
func Main(buildVersion, buildCommit string, args []string) int {
	version, commit = buildVersion, buildCommit
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	return run(ctx, standardTerminal(), args)
}

func standardTerminal() *terminal {
	live := term.IsTerminal(int(os.Stdout.Fd()))
	return &terminal{
		in: os.Stdin, out: os.Stdout, err: os.Stderr,
		live: live,
		bold: live && os.Getenv("NO_COLOR") == "",
		now:  time.Now,
		width: func() int {
			width, _, err := term.GetSize(int(os.Stdout.Fd()))
			if err != nil || !live {
				return 0
			}
			return width
		},
		getenv:   os.Getenv,
		patience: client.DefaultRetryTimeout,
		redraw:   redrawInterval,
	}
}

// run executes one command line.
func run(ctx context.Context, t *terminal, args []string) int {
	t.out, t.err = safetext.NewWriter(t.out), safetext.NewWriter(t.err)
	if len(args) == 2 && args[0] == "help" && topic(args[1]) != "" {
		fmt.Fprint(t.out, topic(args[1]))
		return exitOK
	}
	if len(args) > 0 && args[0] == "help" {
		args = append(slices.Clone(args[1:]), "-h")
	}
	c := cli.NewCLI("gangd", versionText())
	c.Args = args
	c.HelpWriter = t.out
	c.ErrorWriter = t.err
	c.Commands = commands(ctx, t)
	c.HelpFunc = help
	if name := c.Subcommand(); name != "" && c.Commands[name] == nil && t.getenv("COMP_LINE") == "" {
		fmt.Fprintf(t.err, "Error: unknown command %q\n\n", name)
	}
	code, err := c.Run()
	switch {
	case err != nil:
		fmt.Fprintln(t.err, "Error:", err)
		return exitUsage
	case code == 127 && c.Commands[c.Subcommand()] == nil: // no such command
		return exitUsage
	}
	return code
}

// allCommands returns a new value of every command. A top-level command must also be listed in commandGroups.
func allCommands() []Command {
	return []Command{
		new(RunCommand),
		WithClient(new(SubmitCommand)),
		WithClient(new(RerunCommand)),
		WithClient(new(PlanCommand)),
		new(ValidateCommand),

		WithClient(new(StatusCommand)),
		WithClient(new(ExplainCommand)),
		WithClient(new(WaitCommand)),
		WithClient(new(LogsCommand)),
		WithClient(new(DownloadCommand)),
		WithClient(new(ExecCommand)),
		WithClient(new(ForwardCommand)),

		WithClient(new(CancelCommand)),
		WithClient(new(PauseCommand)),
		WithClient(new(DeleteCommand)),
		WithClient(new(HoldCommand)),
		WithClient(new(ReleaseCommand)),
		WithClient(new(ReorderCommand)),
		WithClient(new(UpdateCommand)),

		WithClient(new(NodesCommand)),
		WithClient(new(PoolsCommand)),
		WithClient(new(MaintenanceCommand)),
		WithClient(new(QuarantineCommand)),
		new(CheckCommand),

		WithClient(new(SharesCommand)),
		WithClient(new(UsageCommand)),
		WithClient(new(TokenCommand)),
		WithClient(new(WebhooksCommand)),

		new(ModelCommand),
		new(ModelPushCommand),
		new(ModelListCommand),
		new(ModelStatusCommand),
		new(ModelPrefetchCommand),
		new(ModelRolloutCommand),
		new(ModelPromoteCommand),
		new(ModelRollbackCommand),
		new(ModelRemoveCommand),
		new(ModelPullCommand),

		new(AgentCommand),
		new(DevCommand),
		WithClient(new(DoctorCommand)),

		new(SimCommand),
		new(TraceCommand),
		new(ModerateCommand),
		new(FingerprintCommand),
		new(VersionCommand),
	}
}

// commands returns the factories that hashicorp/cli needs, by command name.
func commands(ctx context.Context, t *terminal) map[string]cli.CommandFactory {
	factories := map[string]cli.CommandFactory{}
	for _, cmd := range allCommands() {
		adapter := NewAdapter(ctx, t, cmd)
		factories[adapter.Description.Name] = func() (cli.Command, error) { return adapter, nil }
	}
	return factories
}

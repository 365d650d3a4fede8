package cmdline

import (
	"context"
	"errors"
	"flag"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/connect"
	"github.com/gangd/gangd/internal/command/internal/terminal"
)

// FailConnect prints an error from Connector.Connect, and returns the exit code.
func FailConnect(ctx context.Context, t *terminal.Terminal, err error) int {
	if errors.Is(err, connect.ErrDevCluster) {
		return Fail(ctx, t, err)
	}
	return UsageError(t, "%v", err)
}

// APICommand is like Command, for a command that always needs an agent. Register it with WithClient.
type APICommand interface {
	Describe() Description
	Flags(t *terminal.Terminal, flags *flag.FlagSet)
	Run(ctx context.Context, t *terminal.Terminal, c *client.Client, args []string) int
}

// WithClient returns a Command that adds the option -address to cmd, and passes it a client for that agent.
func WithClient(cmd APICommand) Command { return &clientCommand{APICommand: cmd} }

// clientCommand implements Command and Checker for an APICommand.
type clientCommand struct {
	APICommand
	connector connect.Connector
}

func (cmd *clientCommand) Flags(t *terminal.Terminal, flags *flag.FlagSet) {
	cmd.APICommand.Flags(t, flags)
	cmd.connector.Declare(flags)
}

func (cmd *clientCommand) Check(args []string) error {
	if checker, ok := cmd.APICommand.(Checker); ok {
		return checker.Check(args)
	}
	return nil
}

func (cmd *clientCommand) Run(ctx context.Context, t *terminal.Terminal, args []string) int {
	c, err := cmd.connector.Connect(ctx, t)
	if err != nil {
		return FailConnect(ctx, t, err)
	}
	return cmd.APICommand.Run(ctx, t, c, args)
}

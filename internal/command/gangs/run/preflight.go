package run

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/lookup"
	"github.com/gangd/gangd/internal/command/internal/slurm"
	"github.com/gangd/gangd/internal/gang"
)

// preflight refuses a command that needs Slurm, and replaces the names of dependencies with IDs. It prints any error,
// and returns an exit code.
func (cmd *Command) preflight(ctx context.Context, argv []string) int {
	if !cmd.printFile {
		if err := slurm.Check(cmd.options.SlurmJob(argv)); err != nil {
			return cmdline.Fail(ctx, cmd.status, cmdline.WithCode(client.CodeRefused, err))
		}
	}
	connect := sync.OnceValues(func() (*client.Client, error) { return cmd.connector.Connect(ctx, cmd.status) })
	err := cmd.options.ResolveDependencies(func(name string) (string, error) {
		if _, err := gang.ParseID(name); err == nil && cmd.printFile {
			return name, nil // -print needs no cluster for an ID
		}
		c, err := connect()
		if err != nil {
			return "", err
		}
		return cmd.findDependency(ctx, c, name)
	})
	if err != nil {
		return cmdline.Fail(ctx, cmd.status, err)
	}
	return exit.OK
}

// findDependency returns the ID of the gang or whole array that a name selects: the caller's only active one or, if all
// have ended, the newest. It prints the choice, because a gang that has ended is not mentioned again.
func (cmd *Command) findDependency(ctx context.Context, c *client.Client, name string) (string, error) {
	found, err := lookup.Find(ctx, cmd.status, c, name, lookup.ToChange)
	if err != nil {
		return "", err
	}
	id, err := found.GangID()
	switch {
	case found.Array != nil:
		id = found.Array.ID
	case errors.Is(err, lookup.ErrNoMatch):
		return "", cmdline.WithCode(client.CodeNotFound, fmt.Errorf("no gang or array has the name or ID %q. To list yours: gangd status -mine", name))
	case err != nil:
		return "", fmt.Errorf("%w\nGive the ID of one of them", err)
	}
	if id != name {
		fmt.Fprintf(cmd.status.Err, "==> dependency %s is %s\n", name, id)
	}
	return id, nil
}

// Package version implements "gangd version".
package version

import (
	"context"
	"flag"
	"fmt"
	"runtime"

	"github.com/gangd/gangd/internal/command/internal/buildinfo"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/terminal"
)

// Command implements "gangd version".
type Command struct {
	asJSON bool
}

// Describe returns the command's name and help text.
func (*Command) Describe() cmdline.Description {
	return cmdline.Description{
		Name:     "version",
		Synopsis: "Print the version",
		Text:     "Prints the gangd version and the commit it was built from.",
	}
}

// Flags declares the command's options.
func (cmd *Command) Flags(_ *terminal.Terminal, flags *flag.FlagSet) {
	flags.BoolVar(&cmd.asJSON, "json", false, "Print the version as JSON.")
}

// Run executes the command, and returns its exit code.
func (cmd *Command) Run(_ context.Context, t *terminal.Terminal, args []string) int {
	if len(args) > 0 {
		return cmdline.UsageError(t, "version takes no arguments")
	}
	if cmd.asJSON {
		return t.PrintJSON(map[string]string{"version": buildinfo.Version, "commit": buildinfo.Commit, "go": runtime.Version()})
	}
	fmt.Fprintln(t.Out, buildinfo.String())
	return exit.OK
}

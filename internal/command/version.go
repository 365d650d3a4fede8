package command

import (
	"context"
	"flag"
	"fmt"
	"runtime"
)

// Set by Main.
var (
	version = "dev"
	commit  = ""
)

func versionText() string {
	if commit == "" {
		return "gangd " + version
	}
	return fmt.Sprintf("gangd %s (%s)", version, commit)
}

// VersionCommand implements "gangd version".
type VersionCommand struct {
	asJSON bool
}

// Describe returns the command's name and help text.
func (*VersionCommand) Describe() Description {
	return Description{
		Name:     "version",
		Synopsis: "Print the version",
		Text:     "Prints the gangd version and the commit it was built from.",
	}
}

// Flags declares the command's options.
func (cmd *VersionCommand) Flags(_ *terminal, flags *flag.FlagSet) {
	flags.BoolVar(&cmd.asJSON, "json", false, "Print the version as JSON.")
}

// Run executes the command, and returns its exit code.
func (cmd *VersionCommand) Run(_ context.Context, t *terminal, args []string) int {
	if len(args) > 0 {
		return t.misuse("version takes no arguments")
	}
	if cmd.asJSON {
		return t.printJSON(map[string]string{"version": version, "commit": commit, "go": runtime.Version()})
	}
	fmt.Fprintln(t.out, versionText())
	return exitOK
}

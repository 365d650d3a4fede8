package remote

import (
	"context"
	"errors"
	"flag"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/execsession"
	"github.com/gangd/gangd/internal/command/internal/lookup"
	"github.com/gangd/gangd/internal/command/internal/terminal"
)

// ExecCommand implements "gangd exec".
type ExecCommand struct {
	options execsession.Options
	flags   *flag.FlagSet
	// interactive is set if stdin and stdout are both terminals.
	interactive bool
}

// Describe returns the command's name and help text.
func (*ExecCommand) Describe() cmdline.Description {
	return cmdline.Description{
		Name:      "exec",
		Arguments: " ID -- COMMAND [ARG...]",
		Verbatim:  true,
		Synopsis:  "Run a command beside a running gang's ranks",
		Text: "Runs a command in a member's lane, with the user, cgroup, GPUs, environment, directory\n" +
			"and image of its first rank. Exits with the command's exit code, or with 1 if the\n" +
			"session is refused or broken. See \"gangd help ids\" for the forms of ID.\n\n" +
			"After a disconnect, the command gets SIGHUP, and SIGKILL 2 s later. The session also\n" +
			"ends with the attempt, a change of leader, or the revocation of its token.\n\n" +
			"The template must allow the override \"command\", and the gang needs an override or\n" +
			"reuse = \"never\". Requests are recorded in the audit log, but their input and output\n" +
			"are not.\n\n" +
			"Operators can also use \"nomad alloc exec -i=false -t=false\", which runs for at most\n" +
			"10 minutes, and then prints up to 1 MiB.",
	}
}

// Flags declares the command's options.
func (cmd *ExecCommand) Flags(t *terminal.Terminal, flags *flag.FlagSet) {
	cmd.flags = flags
	cmd.interactive = terminal.File(t.In) != nil && t.Live
	flags.IntVar(&cmd.options.Member, "member", 0, "Run in the lane of member `N`, counting from 0.")
	flags.BoolVar(&cmd.options.Stdin, "i", true, "Pass stdin to the command. Disable it with -i=false.")
	flags.BoolVar(&cmd.options.TTY, "t", false, "Allocate a terminal. This is the default if stdin and stdout are terminals;\ndisable it with -t=false. Without one, control characters are escaped when they are\nwritten to a terminal.")
	flags.StringVar(&cmd.options.Escape, "e", "~", "The escape `CHARACTER` of a terminal, or \"none\". Typed at the start of a line and\nfollowed by a dot, it disconnects.")
}

// Check validates the options and arguments.
func (cmd *ExecCommand) Check(args []string) error {
	if !cmdline.IsSet(cmd.flags, "t") {
		cmd.options.TTY = cmd.options.Stdin && cmd.interactive
	}
	switch {
	case len(args) < 2:
		return errors.New("exec takes an ID and a command")
	case cmd.options.Member < 0:
		return errors.New("-member counts from 0")
	case cmd.options.TTY && !cmd.options.Stdin:
		return errors.New("-t cannot be combined with -i=false")
	case len(cmd.options.Escape) != 1 && cmd.options.Escape != "none":
		return errors.New(`-e takes one ASCII character, or "none"`)
	}
	return nil
}

// Run executes the command, and returns its exit code.
func (cmd *ExecCommand) Run(ctx context.Context, t *terminal.Terminal, c *client.Client, args []string) int {
	id, err := lookup.GangID(ctx, c, args[0])
	if err != nil {
		return cmdline.Fail(ctx, t, err)
	}
	code, err := execsession.Run(ctx, t, c, id, args[1:], cmd.options)
	if err != nil {
		return cmdline.Fail(ctx, t, err)
	}
	return code
}

package command

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"

	"golang.org/x/term"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/safetext"
)

type execOptions struct {
	member     int
	stdin, tty bool
	escape     string
}

// ExecCommand implements "gangd exec".
type ExecCommand struct {
	options execOptions
	flags   *flag.FlagSet
	// interactive is set if stdin and stdout are both terminals.
	interactive bool
}

// Describe returns the command's name and help text.
func (*ExecCommand) Describe() Description {
	return Description{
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
func (cmd *ExecCommand) Flags(t *terminal, flags *flag.FlagSet) {
	cmd.flags = flags
	cmd.interactive = terminalFile(t.in) != nil && t.live
	flags.IntVar(&cmd.options.member, "member", 0, "Run in the lane of member `N`, counting from 0.")
	flags.BoolVar(&cmd.options.stdin, "i", true, "Pass stdin to the command. Disable it with -i=false.")
	flags.BoolVar(&cmd.options.tty, "t", false, "Allocate a terminal. This is the default if stdin and stdout are terminals;\ndisable it with -t=false. Without one, control characters are escaped when they are\nwritten to a terminal.")
	flags.StringVar(&cmd.options.escape, "e", "~", "The escape `CHARACTER` of a terminal, or \"none\". Typed at the start of a line and\nfollowed by a dot, it disconnects.")
}

// Check validates the options and arguments.
func (cmd *ExecCommand) Check(args []string) error {
	if !isSet(cmd.flags, "t") {
		cmd.options.tty = cmd.options.stdin && cmd.interactive
	}
	switch {
	case len(args) < 2:
		return errors.New("exec takes an ID and a command")
	case cmd.options.member < 0:
		return errors.New("-member counts from 0")
	case cmd.options.tty && !cmd.options.stdin:
		return errors.New("-t cannot be combined with -i=false")
	case len(cmd.options.escape) != 1 && cmd.options.escape != "none":
		return errors.New(`-e takes one ASCII character, or "none"`)
	}
	return nil
}

// Run executes the command, and returns its exit code.
func (cmd *ExecCommand) Run(ctx context.Context, t *terminal, c *client.Client, args []string) int {
	id, err := resolve(ctx, c, args[0])
	if err != nil {
		return t.fail(ctx, err)
	}
	code, err := t.exec(ctx, c, id, args[1:], cmd.options)
	if err != nil {
		return t.fail(ctx, err)
	}
	return code
}

func isSet(flags *flag.FlagSet, name string) (set bool) {
	flags.Visit(func(f *flag.Flag) { set = set || f.Name == name })
	return set
}

// terminalFile returns nil unless the stream is a terminal.
func terminalFile(stream any) *os.File {
	if f, is := stream.(*os.File); is && term.IsTerminal(int(f.Fd())) {
		return f
	}
	return nil
}

// execOutput keeps escaping what a terminal would interpret, unless the user asked for a terminal.
// Files and pipes get the exact bytes.
func execOutput(w io.Writer, tty bool) io.Writer {
	if raw := safetext.Unwrap(w); tty || terminalFile(raw) == nil {
		return raw
	}
	return w
}

var errEscaped = errors.New("disconnected by the escape sequence")

func (t *terminal) exec(ctx context.Context, c *client.Client, id string, argv []string, o execOptions) (int, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	req := client.ExecRequest{
		Member: o.member, Command: argv, TTY: o.tty, Term: t.getenv("TERM"),
		Stdout: execOutput(t.out, o.tty), Stderr: execOutput(t.err, o.tty),
	}
	if o.stdin {
		req.Stdin = t.in
	}
	if in := terminalFile(t.in); in != nil && o.tty {
		fd := int(in.Fd())
		state, err := term.GetState(fd)
		if err != nil {
			return 0, fmt.Errorf("read the terminal's mode: %w", err)
		}
		defer term.Restore(fd, state)
		req.Connected = func() error { // until then, Ctrl-C interrupts
			_, err := term.MakeRaw(fd)
			return err
		}
		req.Resize, req.Size = watchSize(ctx, fd), terminalSize(fd)
		if o.escape != "none" {
			req.Stdin = newEscapeReader(in, o.escape[0], func() { cancel(errEscaped) })
		}
	}
	code, err := c.Exec(ctx, id, req)
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return code, err
}

// terminalSize is zero if it is unknown.
func terminalSize(fd int) client.TerminalSize {
	columns, rows, err := term.GetSize(fd)
	if err != nil {
		return client.TerminalSize{}
	}
	return client.TerminalSize{Rows: uint16(rows), Columns: uint16(columns)}
}

func watchSize(ctx context.Context, fd int) <-chan client.TerminalSize {
	changed, sizes := make(chan os.Signal, 1), make(chan client.TerminalSize)
	signal.Notify(changed, syscall.SIGWINCH)
	go func() {
		defer signal.Stop(changed)
		for ctx.Err() == nil {
			select {
			case <-changed:
				select {
				case sizes <- terminalSize(fd):
				case <-ctx.Done():
				}
			case <-ctx.Done():
			}
		}
	}()
	return sizes
}

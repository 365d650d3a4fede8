package execsession

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"

	"golang.org/x/term"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/safetext"
)

// Options configure a session. They are the options of "gangd exec".
type Options struct {
	Member     int
	Stdin, TTY bool
	Escape     string
}

// execOutput returns the writer for a command's output. Control characters are still escaped on a terminal, unless the
// user requested a TTY. Files and pipes get the exact bytes.
func execOutput(w io.Writer, tty bool) io.Writer {
	if raw := safetext.Unwrap(w); tty || terminal.File(raw) == nil {
		return raw
	}
	return w
}

var errEscaped = errors.New("disconnected by the escape sequence")

// Run runs argv in the gang with the given ID, and returns its exit code.
func Run(ctx context.Context, t *terminal.Terminal, c *client.Client, id string, argv []string, o Options) (int, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	req := client.ExecRequest{
		Member: o.Member, Command: argv, TTY: o.TTY, Term: t.Getenv("TERM"),
		Stdout: execOutput(t.Out, o.TTY), Stderr: execOutput(t.Err, o.TTY),
	}
	if o.Stdin {
		req.Stdin = t.In
	}
	if in := terminal.File(t.In); in != nil && o.TTY {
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
		req.Resize = watchSize(ctx, fd)
		req.Size = terminalSize(fd)
		if o.Escape != "none" {
			req.Stdin = newEscapeReader(in, o.Escape[0], func() { cancel(errEscaped) })
		}
	}
	code, err := c.Exec(ctx, id, req)
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return code, err
}

// terminalSize returns the size of a terminal, or zero if it is unknown.
func terminalSize(fd int) client.TerminalSize {
	columns, rows, err := term.GetSize(fd)
	if err != nil {
		return client.TerminalSize{}
	}
	return client.TerminalSize{Rows: uint16(rows), Columns: uint16(columns)}
}

func watchSize(ctx context.Context, fd int) <-chan client.TerminalSize {
	changed := make(chan os.Signal, 1)
	sizes := make(chan client.TerminalSize)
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

package terminal

import (
	"io"
	"os"
	"time"

	"golang.org/x/term"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/safetext"
)

// Terminal holds a command's standard streams, clock and environment.
type Terminal struct {
	In       io.Reader
	Out, Err io.Writer
	// Live is set if Out is a terminal, whose lines can be redrawn. Bold is set if titles may be bold.
	Live, Bold bool
	// JSONErrors is set if a program has requested errors as JSON.
	JSONErrors bool
	// Width returns the terminal's width in columns, or 0 if there is no limit.
	Width  func() int
	Now    func() time.Time
	Getenv func(string) string
	// RetryTimeout limits how long a request is retried while the agent is busy or has no leader. 0 disables retries.
	RetryTimeout time.Duration
	// RedrawInterval is how often a live line is redrawn between updates. 0 disables that.
	RedrawInterval time.Duration
}

// File returns the stream as a file if it is a terminal, and otherwise nil.
func File(stream any) *os.File {
	if f, isFile := stream.(*os.File); isFile && term.IsTerminal(int(f.Fd())) {
		return f
	}
	return nil
}

// redrawInterval is how often the live line updates its countdown between two steps.
const redrawInterval = 250 * time.Millisecond

// Standard returns the Terminal of the process.
func Standard() *Terminal {
	live := term.IsTerminal(int(os.Stdout.Fd()))
	return &Terminal{
		In: os.Stdin, Out: os.Stdout, Err: os.Stderr,
		Live: live,
		Bold: live && os.Getenv("NO_COLOR") == "",
		Now:  time.Now,
		Width: func() int {
			width, _, err := term.GetSize(int(os.Stdout.Fd()))
			if err != nil || !live {
				return 0
			}
			return width
		},
		Getenv:         os.Getenv,
		JSONErrors:     os.Getenv("GANGD_ERROR_FORMAT") == "json",
		RetryTimeout:   client.DefaultRetryTimeout,
		RedrawInterval: redrawInterval,
	}
}

// OnStderr returns a copy of t that prints everything to standard error, so that a program can have standard output.
func (t *Terminal) OnStderr() *Terminal {
	other := *t
	other.Out = t.Err
	other.Live = t.Live && File(safetext.Unwrap(t.Err)) != nil
	return &other
}

package terminal

import (
	"io"
	"os"
	"time"

	"golang.org/x/term"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/safetext"
)

// Terminal is what a command has around it.
type Terminal struct {
	In       io.Reader
	Out, Err io.Writer
	// Live says that lines may be drawn again, bold that titles may stand out.
	Live, Bold bool
	// Width is in columns; 0 where there is no end.
	Width  func() int
	Now    func() time.Time
	Getenv func(string) string
	// RetryTimeout bounds how long an agent that asks to be asked again is.
	RetryTimeout time.Duration
	// RedrawInterval is how often a live line is drawn while nothing happens; 0 for
	// never.
	RedrawInterval time.Duration
}

// File returns nil unless the stream is a terminal.
func File(stream any) *os.File {
	if f, is := stream.(*os.File); is && term.IsTerminal(int(f.Fd())) {
		return f
	}
	return nil
}

// redrawInterval is how often the live line counts down between two steps.
const redrawInterval = 250 * time.Millisecond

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
		RetryTimeout:   client.DefaultRetryTimeout,
		RedrawInterval: redrawInterval,
	}
}

// OnStderr returns a terminal that leaves standard output to a program.
func (t *Terminal) OnStderr() *Terminal {
	other := *t
	other.Out = t.Err
	other.Live = t.Live && File(safetext.Unwrap(t.Err)) != nil
	return &other
}

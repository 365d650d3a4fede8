package cmdline

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/config"
)

// errUnreadable marks input that cannot be read, which is a usage error.
var errUnreadable = errors.New("cannot read input")

// ReadFile reads a file, or standard input for "-". It reads at most one byte more than config.MaxFileBytes, so that
// the parser can report that the file is too large.
func ReadFile(t *terminal.Terminal, path string) ([]byte, error) {
	in := t.In
	if path != "-" {
		f, err := os.Open(path)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", errUnreadable, err)
		}
		defer f.Close()
		in = f
	}
	src, err := io.ReadAll(io.LimitReader(in, config.MaxFileBytes+1))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errUnreadable, err)
	}
	return src, nil
}

// FileName returns the name of an input file for use in messages.
func FileName(path string) string {
	if path == "-" {
		return "<stdin>"
	}
	return path
}

package keeper

import (
	"bytes"
	"io"

	"github.com/hashicorp/go-hclog"
)

// newLogger returns the keeper's logger. It indents the further lines of a message, which can quote a
// program. The driver would otherwise take a quoted "panic: " for the keeper's own crash.
func newLogger(out io.Writer) hclog.Logger {
	return hclog.New(&hclog.LoggerOptions{Name: "keeper", Level: hclog.Info, Output: indenter{out}})
}

// indenter relies on hclog to write each entry at once.
type indenter struct{ out io.Writer }

func (w indenter) Write(entry []byte) (int, error) {
	text := bytes.TrimSuffix(entry, []byte("\n"))
	text = bytes.ReplaceAll(text, []byte("\n"), []byte("\n  "))
	if _, err := w.out.Write(append(text, '\n')); err != nil {
		return 0, err
	}
	return len(entry), nil
}

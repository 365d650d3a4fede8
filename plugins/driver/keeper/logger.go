package keeper

import (
	"bytes"
	"io"

	"github.com/hashicorp/go-hclog"
)

// newLogger returns the keeper's logger. It indents the continuation lines of a message, which can quote a program.
// The driver would otherwise mistake a quoted "panic: " for a crash of the keeper.
func newLogger(out io.Writer) hclog.Logger {
	return hclog.New(&hclog.LoggerOptions{Name: "keeper", Level: hclog.Info, Output: indenter{out}})
}

// indenter indents the continuation lines of log entries. It relies on hclog to write each entry in a single call.
type indenter struct{ out io.Writer }

func (w indenter) Write(entry []byte) (int, error) {
	text := bytes.TrimSuffix(entry, []byte("\n"))
	text = bytes.ReplaceAll(text, []byte("\n"), []byte("\n  "))
	if _, err := w.out.Write(append(text, '\n')); err != nil {
		return 0, err
	}
	return len(entry), nil
}

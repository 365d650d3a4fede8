package replay

import (
	"fmt"
	"io"
	"time"

	"github.com/gangd/gangd/internal/scheduler"
)

// SyncWriter writes a recording synchronously, and never drops a step. It is for simulations, which can wait for the disk.
type SyncWriter struct {
	out io.Writer
	n   uint64
}

// NewSyncWriter writes the head of a recording, and returns the writer for its steps.
func NewSyncWriter(out io.Writer, version string, rules scheduler.Config, s scheduler.Snapshot) (*SyncWriter, error) {
	text, err := (&Head{Format: Format, Revision: Revision, Version: version, Rules: rules, Snapshot: s}).Encode()
	if err == nil {
		_, err = out.Write(text)
	}
	if err != nil {
		return nil, fmt.Errorf("begin a recording: %w", err)
	}
	return &SyncWriter{out: out}, nil
}

// Record writes a step.
func (w *SyncWriter) Record(ev scheduler.Event, at time.Time, decisions []scheduler.Decision, refused error) error {
	w.n++
	text, err := newStep(w.n, ev, at, decisions, refused).Encode()
	if err == nil {
		_, err = w.out.Write(text)
	}
	if err != nil {
		return fmt.Errorf("record event %d: %w", w.n, err)
	}
	return nil
}

func newStep(n uint64, ev scheduler.Event, at time.Time, decisions []scheduler.Decision, refused error) Step {
	s := Step{N: n, At: at, Event: ev, Decisions: decisions}
	if refused != nil {
		s.Refused = refused.Error()
	}
	return s
}

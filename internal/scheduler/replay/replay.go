package replay

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/gangd/gangd/internal/scheduler"
)

// DifferenceError reports a step whose replayed decisions differ from the recorded ones.
type DifferenceError struct {
	// Recorded and Decided are the same event, with the recorded and the replayed decisions.
	Recorded, Decided Step
}

func (e *DifferenceError) Error() string {
	return fmt.Sprintf("event %d, at %s, has different decisions on replay\nrecorded:\n  %s\nreplayed:\n  %s",
		e.Recorded.N, e.Recorded.At.Format("2006-01-02T15:04:05.000Z07:00"), e.Recorded.formatDecisions(), e.Decided.formatDecisions())
}

// Visitor is called with each step before it is replayed. Returning false ends the replay.
type Visitor func(Step) (more bool, err error)

// Replay returns the engine after the last step, or before the step for which visit returns false. visit may be nil.
//
// For a recording of the current rules, Replay decides again, and returns a *DifferenceError for the first step whose
// decisions differ in any byte. For earlier rules, it applies the recorded decisions and sets r.Divergence. The
// engine is then for queries only.
func (r *Reader) Replay(visit Visitor) (*scheduler.Engine, error) {
	if r.Head.HasEarlierRules() {
		return r.follow(visit)
	}
	e, err := scheduler.Restore(r.Head.Rules, r.Head.Snapshot)
	if err != nil {
		return nil, unreadable(1, err)
	}
	if err := r.each(visit, func(s Step) error { return s.replay(e) }); err != nil {
		return nil, err
	}
	return e, nil
}

// each applies the steps that visit accepts.
func (r *Reader) each(visit Visitor, apply func(Step) error) error {
	for {
		s, err := r.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if visit != nil {
			if more, err := visit(s); err != nil || !more {
				return err
			}
		}
		if err := apply(s); err != nil {
			return err
		}
	}
}

// replay applies a step's event to an engine, and compares the decisions with the recorded ones.
func (s Step) replay(e *scheduler.Engine) error {
	decisions, refused := e.Apply(s.Event, s.At)
	again := newStep(s.N, s.Event, s.At, decisions, refused)
	if s.Refused != "" && again.Refused != "" {
		again.Refused = s.Refused // A change in the wording of an error is not a different decision.
	}
	recorded, err := s.Encode()
	if err != nil {
		return err
	}
	replayed, err := again.Encode()
	if err != nil {
		return err
	}
	if !bytes.Equal(recorded, replayed) {
		return &DifferenceError{s, again}
	}
	return nil
}

// formatDecisions returns the step's decisions and error as text.
func (s Step) formatDecisions() string {
	var out []string
	for _, d := range s.Decisions {
		text, err := tagged(d, d)
		if err != nil {
			text = []byte(err.Error())
		}
		out = append(out, strings.TrimSpace(string(text)))
	}
	if s.Refused != "" {
		out = append(out, "refused: "+s.Refused)
	}
	if len(out) == 0 {
		return "nothing"
	}
	return strings.Join(out, "\n  ")
}

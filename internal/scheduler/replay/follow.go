package replay

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// Divergence is the first event at which the current rules start or stop gangs differently from a recording of earlier rules.
type Divergence struct {
	N  uint64
	At time.Time
	// Recorded and Current are the starts and stops that only one side has.
	Recorded, Current []scheduler.Decision
}

// follow replays a recording of earlier rules. A second engine decides under the current rules until it diverges,
// after which the recorded events no longer apply to it.
func (r *Reader) follow(visit Visitor) (*scheduler.Engine, error) {
	f, err := scheduler.NewFollower(r.Head.Rules, r.Head.Snapshot)
	if err != nil {
		return nil, unreadable(1, err)
	}
	current, err := scheduler.RestoreEarlier(r.Head.Rules, r.Head.Snapshot)
	if err != nil {
		return nil, unreadable(1, err)
	}
	current.OmitWaits()
	err = r.each(visit, func(s Step) error {
		if err := s.applyTo(f); err != nil {
			return &ContradictionError{N: s.N, err: unreadable(r.line, err)}
		}
		if r.Divergence == nil {
			decisions, _ := current.Apply(s.Event, s.At) // applyTo has already checked the error.
			r.Divergence = s.divergence(decisions)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return f.Finish(), nil
}

// ContradictionError is a step that can be decoded, but contradicts the steps before it.
// It wraps ErrUnreadable.
type ContradictionError struct {
	N   uint64
	err error
}

func (e *ContradictionError) Error() string { return e.err.Error() }
func (e *ContradictionError) Unwrap() error { return e.err }

// applyTo applies a step's event and decisions to a follower.
func (s Step) applyTo(f *scheduler.Follower) error {
	for _, d := range s.Decisions {
		if _, reserves := d.(scheduler.Reserve); reserves {
			continue // A reserved start is a sum of estimates, and may lie beyond lastTime.
		}
		if err := checkLimits(d); err != nil {
			return fmt.Errorf("%s: %w", Kind(d), err)
		}
	}
	switch refused := f.Ingest(s.Event, s.At); {
	case refused != nil && s.Refused == "":
		return refused
	case refused == nil && s.Refused != "":
		return errors.New("a valid event is recorded as refused")
	}
	return f.ApplyDecisions(s.Decisions)
}

// divergence compares a step's starts and stops with those in current, ignoring order. It returns nil if they agree.
func (s Step) divergence(current []scheduler.Decision) *Divergence {
	d := &Divergence{N: s.N, At: s.At, Recorded: without(s.Decisions, current), Current: without(current, s.Decisions)}
	if len(d.Recorded)+len(d.Current) == 0 {
		return nil
	}
	return d
}

// without returns the starts and stops in all that are not in others.
func without(all, others []scheduler.Decision) []scheduler.Decision {
	known := make(map[action]bool)
	for _, d := range others {
		known[actionOf(d)] = true
	}
	return slices.DeleteFunc(slices.Clone(all), func(d scheduler.Decision) bool {
		a := actionOf(d)
		return a == action{} || known[a]
	})
}

// action is what a start or a stop does to a gang. It is zero for other decisions.
type action struct {
	id     gang.ID
	effect string
}

func actionOf(d scheduler.Decision) action {
	switch d := d.(type) {
	case scheduler.Start:
		return action{d.ID, fmt.Sprintf("start %v", d.Placement)}
	case scheduler.Stop:
		return action{d.ID, fmt.Sprintf("stop %s %s %s %d", d.Cause, d.Mode, d.For, d.To)}
	}
	return action{}
}

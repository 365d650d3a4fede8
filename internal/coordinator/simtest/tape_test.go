package simtest

import (
	"bytes"
	"time"

	"github.com/gangd/gangd/internal/coordinator"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/replay"
)

// tapeEvents is the number of events after which a recording is replayed.
const tapeEvents = 200

// tape records a core's engine and checks that a replay produces the same decisions. A nil tape does nothing.
type tape struct {
	text bytes.Buffer
	into *replay.SyncWriter
	n    int
	err  error
}

func (p *tape) record(ev scheduler.Event, at time.Time, decisions []scheduler.Decision, refused error) {
	p.n++
	if p.err == nil {
		p.err = p.into.Record(ev, at, decisions, refused)
	}
}

// begin starts a new recording from the engine's current state.
func (p *tape) begin(core *coordinator.Core) (err error) {
	if p == nil {
		return nil
	}
	p.n = 0
	p.text.Reset()
	rules, state := core.Engine()
	p.into, err = replay.NewSyncWriter(&p.text, "drill", rules, state)
	return err
}

// replayIfFull replays the recording once it is long enough, and starts a new one.
func (p *tape) replayIfFull(core *coordinator.Core) error {
	if p == nil || p.n < tapeEvents && p.err == nil {
		return nil
	}
	if p.err != nil {
		return p.err
	}
	// The next release will follow this recording instead of deciding again.
	for _, revision := range []int{replay.Revision, replay.Revision - 1} {
		r, err := replay.NewReader(bytes.NewReader(p.text.Bytes()))
		if err != nil {
			return err
		}
		r.Head.Revision = revision
		if _, err := r.Replay(nil); err != nil {
			return err
		}
	}
	return p.begin(core)
}

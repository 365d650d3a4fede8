package simtest

import (
	"bytes"
	"time"

	"github.com/gangd/gangd/internal/coordinator"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/replay"
)

// recordingEvents is the number of events after which a recording is replayed.
const recordingEvents = 200

// recording records the events and decisions of a core's engine, and checks that a replay produces the same
// decisions. A nil recording does nothing.
type recording struct {
	text   bytes.Buffer
	writer *replay.SyncWriter
	events int
	err    error
}

func (rec *recording) record(ev scheduler.Event, at time.Time, decisions []scheduler.Decision, refused error) {
	rec.events++
	if rec.err == nil {
		rec.err = rec.writer.Record(ev, at, decisions, refused)
	}
}

// begin starts a new recording from the engine's current state.
func (rec *recording) begin(core *coordinator.Core) (err error) {
	if rec == nil {
		return nil
	}
	rec.events = 0
	rec.text.Reset()
	rules, state := core.Engine()
	rec.writer, err = replay.NewSyncWriter(&rec.text, "drill", rules, state)
	return err
}

// replayIfFull replays the recording once it is long enough, and starts a new one.
func (rec *recording) replayIfFull(core *coordinator.Core) error {
	if rec == nil || rec.events < recordingEvents && rec.err == nil {
		return nil
	}
	if rec.err != nil {
		return rec.err
	}
	// Also replay it as the recording of an earlier revision. The next release will follow this recording's decisions
	// instead of making its own.
	for _, revision := range []int{replay.Revision, replay.Revision - 1} {
		r, err := replay.NewReader(bytes.NewReader(rec.text.Bytes()))
		if err != nil {
			return err
		}
		r.Head.Revision = revision
		if _, err := r.Replay(nil); err != nil {
			return err
		}
	}
	return rec.begin(core)
}

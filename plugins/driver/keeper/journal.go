package keeper

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/lane"
)

// statusInterval is the minimum time between two events that only describe the lane's status. Nomad keeps ten events
// of a task, and each costs a Raft write.
const statusInterval = 2 * time.Second

// journal buffers a lane's Nomad task events until a driver plugin has read them. It rate-limits status events, which
// only say that the lane is busy or idle, by holding back the newest one.
type journal struct {
	log hclog.Logger

	mu           sync.Mutex
	queue        []lane.Event // at most lane.MaxEvents; the oldest are dropped
	dropped      int          // events dropped since that was last logged
	lastSequence int
	followers    int
	changed      chan struct{} // closed and replaced when something changes

	heldStatus *lane.Event // the newest status event, while the rate limit holds it back
	statusAt   time.Time   // when the last status event was queued
}

func newJournal(log hclog.Logger) *journal {
	return &journal{log: log, changed: make(chan struct{})}
}

// record records a task event. A status event replaces any status event that is still held back. An idle status is
// always held back, so that a change from one gang to the next produces one event instead of two.
func (j *journal) record(now time.Time, e machine.EmitTaskEvent) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if e.Kind == machine.TaskEventAlways {
		j.releaseHeldStatus(now)
		j.add(now, e.Message)
		return
	}
	event := &lane.Event{At: now, Message: e.Message}
	j.heldStatus = event
	wait := statusInterval
	if e.Kind == machine.TaskEventBusy {
		wait = j.statusAt.Add(statusInterval).Sub(now)
	}
	if wait <= 0 {
		j.releaseHeldStatus(now)
		return
	}
	time.AfterFunc(wait, func() {
		j.mu.Lock()
		defer j.mu.Unlock()
		if j.heldStatus == event {
			j.releaseHeldStatus(time.Now())
		}
	})
}

// releaseHeldStatus queues the status event that is held back, if there is one. The caller holds mu.
func (j *journal) releaseHeldStatus(now time.Time) {
	if j.heldStatus != nil {
		j.add(j.heldStatus.At, j.heldStatus.Message)
		j.heldStatus = nil
		j.statusAt = now
	}
}

// add queues an event. The caller holds mu.
func (j *journal) add(at time.Time, message string) {
	j.lastSequence++
	j.queue = append(j.queue, lane.Event{Sequence: j.lastSequence, At: at, Message: message})
	if len(j.queue) > lane.MaxEvents {
		j.queue = j.queue[1:]
		j.dropped++
	}
	j.wake()
}

// logDropped logs how many events were dropped. It is called once the journal has a reader. The caller holds mu.
func (j *journal) logDropped() {
	if j.dropped > 0 {
		j.log.Warn("dropped task events that no driver plugin read", "dropped", j.dropped, "kept", lane.MaxEvents)
		j.dropped = 0
	}
}

func (j *journal) wake() {
	close(j.changed)
	j.changed = make(chan struct{})
}

// follow sends events until ctx ends or a send fails. It removes each event that it has sent.
func (j *journal) follow(ctx context.Context, send func(lane.Event) error) {
	j.addFollowers(1)
	defer j.addFollowers(-1)
	for {
		event, changed := j.next()
		if event == nil {
			select {
			case <-changed:
				continue
			case <-ctx.Done():
				return
			}
		}
		if send(*event) != nil {
			return
		}
		j.remove(event.Sequence)
	}
}

func (j *journal) addFollowers(n int) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.followers += n
	j.logDropped()
	j.wake()
}

// flush waits until a follower, if there is one, has read all events, or ctx ends.
func (j *journal) flush(ctx context.Context) {
	for {
		j.mu.Lock()
		done := len(j.queue) == 0 || j.followers == 0
		changed := j.changed
		j.mu.Unlock()
		if done {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

func (j *journal) next() (*lane.Event, <-chan struct{}) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if len(j.queue) == 0 {
		return nil, j.changed
	}
	event := j.queue[0]
	return &event, nil
}

func (j *journal) remove(sequence int) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if len(j.queue) > 0 && j.queue[0].Sequence == sequence {
		j.queue = j.queue[1:]
		j.wake()
	}
}

// unread returns the events that no follower has read.
func (j *journal) unread() []lane.Event {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.logDropped()
	return append([]lane.Event(nil), j.queue...)
}

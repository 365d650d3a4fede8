package simtest

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
)

// startTime is the virtual time at which each simulation starts.
var startTime = time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)

// clock holds a simulation's virtual time and its scheduled callbacks.
type clock struct {
	rng *rand.Rand
	now time.Time
	due []scheduledCall // a min-heap, ordered by time
	seq uint64          // number of callbacks scheduled so far; breaks ties between equal times
	// events counts delivered messages, fired timers and process deaths. It excludes idle periodic work: heartbeats,
	// leases and ticks.
	events int
	trace  traceLog
}

type scheduledCall struct {
	at  time.Time
	seq uint64
	do  func()
}

func newClock(seed uint64) clock {
	return clock{rng: rand.New(rand.NewPCG(seed, 1)), now: startTime}
}

// after schedules do to run after d.
func (c *clock) after(d time.Duration, do func()) {
	c.seq++
	c.due = append(c.due, scheduledCall{c.now.Add(max(d, 0)), c.seq, do})
	for i := len(c.due) - 1; i > 0; {
		parent := (i - 1) / 2
		if !c.due[i].before(&c.due[parent]) {
			break
		}
		c.due[i], c.due[parent] = c.due[parent], c.due[i]
		i = parent
	}
}

func (c *scheduledCall) before(o *scheduledCall) bool {
	if c.at.Equal(o.at) {
		return c.seq < o.seq
	}
	return c.at.Before(o.at)
}

// step advances the clock to the next callback and runs it.
func (c *clock) step() {
	next := c.due[0]
	last := len(c.due) - 1
	c.due[0] = c.due[last]
	c.due[last] = scheduledCall{}
	c.due = c.due[:last]
	for i := 0; ; {
		least := i
		for child := 2*i + 1; child <= 2*i+2 && child < last; child++ {
			if c.due[child].before(&c.due[least]) {
				least = child
			}
		}
		if least == i {
			break
		}
		c.due[i], c.due[least] = c.due[least], c.due[i]
		i = least
	}
	c.now = next.at
	next.do()
}

// runFor runs the callbacks that are due within d.
func (c *clock) runFor(d time.Duration) {
	for until := c.now.Add(d); c.due[0].at.Before(until); {
		c.step()
	}
}

// between returns a random duration in the given range.
func (c *clock) between(lo, hi time.Duration) time.Duration {
	return lo + time.Duration(c.rng.Int64N(int64(hi-lo)+1))
}

// oneIn returns true with probability 1/n, and never if n is 0.
func (c *clock) oneIn(n int) bool { return n > 0 && c.rng.IntN(n) == 0 }

// tailLines is the number of trace lines that are printed when an invariant is violated.
const tailLines = 150

// traceLog holds the latest lines of a simulation's trace. Lines are only formatted when they are printed.
type traceLog struct {
	lines [tailLines]traceLine
	n     int
	// all, if set, receives every formatted line.
	all func(string)
}

type traceLine struct {
	at     time.Time
	format string
	args   []any
}

func (l traceLine) String() string {
	return l.at.Format("04:05.000000 ") + fmt.Sprintf(l.format, l.args...)
}

func (c *clock) logf(format string, args ...any) {
	l := traceLine{c.now, format, args}
	c.trace.lines[c.trace.n%tailLines] = l
	c.trace.n++
	if c.trace.all != nil {
		c.trace.all(l.String())
	}
}

func (s *traceLog) tail() string {
	var out strings.Builder
	for i := max(0, s.n-tailLines); i < s.n; i++ {
		fmt.Fprintln(&out, s.lines[i%tailLines])
	}
	return out.String()
}

// summary formats an input or action of the core for the trace, and abbreviates the long ones.
type summary struct{ what any }

func (t summary) String() string {
	name := strings.TrimPrefix(fmt.Sprintf("%T", t.what), "msg.")
	switch x := t.what.(type) {
	case msg.AdmitLane:
		return fmt.Sprintf("%s %+v", name, x.To)
	case msg.NodeChanged:
		return fmt.Sprintf("%s %s ready=%v", name, x.Node.ID, x.Node.Ready)
	case msg.Inventory:
		return fmt.Sprintf("%s of %s and others", name, x.GPUs[0].UUID)
	case msg.Restored:
		return fmt.Sprintf("%s: %d gangs, %d lanes", name, len(x.Gangs), len(x.Lanes))
	case msg.SubmitRequest:
		return fmt.Sprintf("%s for %d GPUs", name, x.Specs[0].GPUs)
	case msg.KeeperResult:
		return fmt.Sprintf("%s%+v artifact=%v", name, x.Run, x.Artifact != nil)
	case msg.Published:
		return fmt.Sprintf("%s%+v stored by term %v: %v", name, x.Run, x.Manifest.Fence, x.Err)
	case msg.KeeperError:
		return fmt.Sprintf("%s%+v rank %d of %+v: %s: %s", name, x.Run, x.Rank, x.Keeper, x.Class, x.Message)
	case msg.StartRun:
		return fmt.Sprintf("%s%+v member %d to %+v resume=%v", name, x.Run, x.Member, x.To, x.Resume != nil)
	case msg.DriverUp:
		return fmt.Sprintf("%s of %s and others, notice=%v", name, x.UUIDs[0], x.Notice != nil)
	case msg.HostSilent:
		return fmt.Sprintf("%s of %s and others", name, x.UUIDs[0])
	case msg.HostHeard:
		return fmt.Sprintf("%s of %s and others", name, x.UUIDs[0])
	case msg.NodesListed:
		return name
	}
	return fmt.Sprintf("%s%+v", name, t.what)
}

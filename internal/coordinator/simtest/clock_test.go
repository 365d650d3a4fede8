package simtest

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
)

// began is when each play begins.
var began = time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)

// clock is the time of a play, and what is to happen in it.
type clock struct {
	rng *rand.Rand
	now time.Time
	due []happening // a heap: what comes first is at its root
	set uint64      // happenings so far: of two at one time the one that was set first comes first
	// events are the messages that were delivered, the timers that fired and the processes
	// that died. What repeats while nothing happens is none: beats, leases, ticks.
	events int
	story  story
}

type happening struct {
	at  time.Time
	set uint64
	do  func()
}

func newClock(seed uint64) clock {
	return clock{rng: rand.New(rand.NewPCG(seed, 1)), now: began}
}

// after has something happen.
func (c *clock) after(d time.Duration, do func()) {
	c.set++
	c.due = append(c.due, happening{c.now.Add(max(d, 0)), c.set, do})
	for i := len(c.due) - 1; i > 0; {
		parent := (i - 1) / 2
		if !c.due[i].before(&c.due[parent]) {
			break
		}
		c.due[i], c.due[parent] = c.due[parent], c.due[i]
		i = parent
	}
}

func (h *happening) before(o *happening) bool {
	if h.at.Equal(o.at) {
		return h.set < o.set
	}
	return h.at.Before(o.at)
}

// step lets the next thing happen.
func (c *clock) step() {
	next := c.due[0]
	last := len(c.due) - 1
	c.due[0] = c.due[last]
	c.due[last] = happening{}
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

// pass lets happen what is due within a time.
func (c *clock) pass(d time.Duration) {
	for until := c.now.Add(d); c.due[0].at.Before(until); {
		c.step()
	}
}

// between draws a time.
func (c *clock) between(least, most time.Duration) time.Duration {
	return least + time.Duration(c.rng.Int64N(int64(most-least)+1))
}

// oneIn is true once in n times; never with 0.
func (c *clock) oneIn(n int) bool { return n > 0 && c.rng.IntN(n) == 0 }

// tailLines of a story are told when a rule is broken.
const tailLines = 150

// story is the end of what happened. It is put into words only when it is told.
type story struct {
	lines [tailLines]line
	n     int
	// all, if there is one, is given each line in words.
	all func(string)
}

type line struct {
	at     time.Time
	format string
	args   []any
}

func (l line) String() string {
	return l.at.Format("04:05.000000 ") + fmt.Sprintf(l.format, l.args...)
}

func (c *clock) note(format string, args ...any) {
	l := line{c.now, format, args}
	c.story.lines[c.story.n%tailLines] = l
	c.story.n++
	if c.story.all != nil {
		c.story.all(l.String())
	}
}

func (s *story) tail() string {
	var out strings.Builder
	for i := max(0, s.n-tailLines); i < s.n; i++ {
		fmt.Fprintln(&out, s.lines[i%tailLines])
	}
	return out.String()
}

// told is an input of a core, or an action, in words: of what is long, the name does.
type told struct{ what any }

func (t told) String() string {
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
		return fmt.Sprintf("%s%+v made=%v", name, x.Run, x.Artifact != nil)
	case msg.Published:
		return fmt.Sprintf("%s%+v stands=%v: %v", name, x.Run, x.Manifest.Fence, x.Err)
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

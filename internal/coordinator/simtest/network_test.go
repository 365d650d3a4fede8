package simtest

import (
	"errors"
	"time"
)

// place is where somebody is who can be reached, or not: agents and nodes have their
// own, by number.
type place int

const (
	atConsul place = iota
	atNomad
	atBlobs
	services
)

// network has a way from each place to each other.
type network struct {
	cut [][]bool
	// loses is one message in so many, of those that are not in a stream; 0 for none.
	loses int
}

func newNetwork(places int) network {
	n := network{cut: make([][]bool, places)}
	for i := range n.cut {
		n.cut[i] = make([]bool, places)
	}
	return n
}

// part closes or opens the ways between two places, one way only if it is said so.
func (n *network) part(a, b place, cut, oneWay bool) {
	n.cut[a][b] = cut
	if !oneWay {
		n.cut[b][a] = cut
	}
}

func (n *network) heal() {
	for _, row := range n.cut {
		clear(row)
	}
}

// delay is how long a message is on its way: mostly a moment.
func (w *world) delay() time.Duration {
	if w.rng.IntN(200) == 0 {
		return w.between(5*time.Millisecond, 300*time.Millisecond)
	}
	return time.Duration(100+w.rng.IntN(1900)) * time.Microsecond
}

func (w *world) passes(from, to place) bool { return !w.net.cut[from][to] && !w.oneIn(w.net.loses) }

var errNoAnswer = errors.New("no answer")

// mind is a process that calls others: what it is told it takes in while it lives, and
// when it is awake.
type mind interface {
	at() place
	// mine makes of what it is to do something that does nothing once it has died.
	mine(do func()) func()
}

// call has a service do something for somebody, and hands on what it answers. The
// question may be lost, and so may the answer: then it was done, and nobody knows. Who has
// died since is told nothing.
func call[T any](w *world, from mind, to place, do func() (T, error), answer func(T, error)) {
	var out T
	err := errNoAnswer
	hear := from.mine(func() { answer(out, err) })
	lost := func() {
		wait := w.between(time.Millisecond, 50*time.Millisecond) // the connection is reset
		if w.rng.IntN(4) == 0 {
			wait = 5 * time.Second
		}
		w.after(wait, hear)
	}
	w.after(w.delay(), func() {
		if !w.passes(from.at(), to) {
			lost()
			return
		}
		w.events++
		answered, failed := do()
		w.after(w.delay(), func() {
			if !w.passes(to, from.at()) {
				lost()
				return
			}
			w.events++
			out = answered
			err = failed
			hear()
		})
	})
}

// pipe is one way of a stream: what is sent arrives in its order.
type pipe struct {
	from, to place
	waiting  []func()
	moving   bool
	closed   bool
}

// resend is after how long a message is sent again that did not arrive.
const resend = 200 * time.Millisecond

func (w *world) send(p *pipe, arrive func()) {
	if p.closed {
		return
	}
	p.waiting = append(p.waiting, arrive)
	if !p.moving {
		p.moving = true
		w.after(w.delay(), func() { w.move(p) })
	}
}

func (w *world) move(p *pipe) {
	switch {
	case p.closed || len(p.waiting) == 0:
		p.moving = false
		p.waiting = nil
	case w.net.cut[p.from][p.to]:
		w.after(resend, func() { w.move(p) })
	default:
		arrive := p.waiting[0]
		p.waiting = p.waiting[1:]
		arrive()
		if len(p.waiting) == 0 {
			p.moving = false
			return
		}
		w.after(time.Duration(w.rng.IntN(200))*time.Microsecond, func() { w.move(p) })
	}
}

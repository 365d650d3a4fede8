package simtest

import (
	"errors"
	"time"
)

// place is a network endpoint: a service, an agent or a node.
type place int

const (
	atConsul place = iota
	atNomad
	atBlobs
	serviceCount
)

// network has a one-way route between every two places, which can be cut.
type network struct {
	cut [][]bool
	// lossOneIn drops one in this many messages outside streams. Zero drops none.
	lossOneIn int
}

func newNetwork(places int) network {
	n := network{cut: make([][]bool, places)}
	for i := range n.cut {
		n.cut[i] = make([]bool, places)
	}
	return n
}

// setCut cuts or restores the routes between two places, or only the route from a to b if oneWay is set.
func (n *network) setCut(a, b place, cut, oneWay bool) {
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

// delay returns a random message latency, which is usually below 2 ms.
func (w *world) delay() time.Duration {
	if w.rng.IntN(200) == 0 {
		return w.between(5*time.Millisecond, 300*time.Millisecond)
	}
	return time.Duration(100+w.rng.IntN(1900)) * time.Microsecond
}

func (w *world) delivers(from, to place) bool {
	return !w.net.cut[from][to] && !w.oneIn(w.net.lossOneIn)
}

var errNoAnswer = errors.New("no answer")

// caller is a process that makes calls. It only handles responses while it is alive and not paused.
type caller interface {
	at() place
	// whileAlive wraps do so that it does nothing once the process has died.
	whileAlive(do func()) func()
}

// call simulates a request to a service and passes on the response. Either can be lost, so a failed call may still
// have taken effect. A caller that has died gets no response.
func call[T any](w *world, from caller, to place, do func() (T, error), respond func(T, error)) {
	var out T
	err := errNoAnswer
	deliver := from.whileAlive(func() { respond(out, err) })
	lost := func() {
		wait := w.between(time.Millisecond, 50*time.Millisecond) // the connection is reset
		if w.rng.IntN(4) == 0 {
			wait = 5 * time.Second
		}
		w.after(wait, deliver)
	}
	w.after(w.delay(), func() {
		if !w.delivers(from.at(), to) {
			lost()
			return
		}
		w.events++
		result, failed := do()
		w.after(w.delay(), func() {
			if !w.delivers(to, from.at()) {
				lost()
				return
			}
			w.events++
			out = result
			err = failed
			deliver()
		})
	})
}

// pipe is one direction of a stream. Messages arrive in order.
type pipe struct {
	from, to place
	waiting  []func()
	moving   bool
	closed   bool
}

// resendDelay is the retransmission delay for a message that did not arrive.
const resendDelay = 200 * time.Millisecond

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
		w.after(resendDelay, func() { w.move(p) })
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

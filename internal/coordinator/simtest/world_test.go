package simtest

import (
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/coordinator"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/internal/scheduler"
)

// world is one play: all processes, and what they rely on.
type world struct {
	clock
	seed     uint64
	net      network
	troubles troubles
	planted  planted
	rules    coordinator.Config
	site     site

	store  *store
	nomad  *orchestrator
	blobs  *blobs
	agents []*agent
	nodes  []*node
	users  users

	running map[runner.Attempt]*computation
	// ports are those of member 0, of which so many were reserved.
	ports    map[uint32]*computation
	reserved uint32
	known    map[string]*computation // the newest of each gang
	seen
	undone undone
	counts map[string]int
	steps  int  // of all cores
	taped  bool // what engines decide is recorded and replayed
	terms  int  // in which an agent led
	// spoiled are the gangs whose state was wrong when nobody could see it.
	spoiled map[string]bool
	// lies counts the attempts of a gang in which a rank was to compute wrongly.
	lies map[string]int
	// changed are the keys that a transaction has written.
	changed []string
	// writing is the term whose transaction takes effect now; nil for none.
	writing *term
}

// rules are those of every play: background work gives way to the others.
var rules = scheduler.Config{
	Levels: []string{"leaf"},
	Tiers: []scheduler.Tier{
		{Name: "interactive", Priority: 300, Preempts: []string{"background"}, Grace: 5 * time.Second},
		{Name: "production", Priority: 200, Preempts: []string{"background"}, Grace: 5 * time.Second},
		{Name: "background", Priority: 100, MinShare: 0.1, Protected: 100 * time.Millisecond},
	},
	Tenants:  []scheduler.Tenant{{Name: "a", Weight: 2, Guaranteed: 8}, {Name: "b", MaxGPUs: 16}},
	HalfLife: time.Hour,
}

func newWorld(seed uint64, p planted) *world {
	const agents = 3
	nodes := 4
	if seed%3 == 0 { // so that many can be silent, and others not
		nodes = 6
	}
	w := &world{
		clock: newClock(seed), seed: seed, planted: p, net: newNetwork(int(services) + agents + nodes),
		running: make(map[runner.Attempt]*computation), ports: make(map[uint32]*computation), known: make(map[string]*computation), undone: newUndone(), counts: make(map[string]int), spoiled: make(map[string]bool), lies: make(map[string]int), seen: newSeen(),
	}
	w.rules = coordinator.Config{
		Rules: rules, ReadyTimeout: 30 * time.Second, Lease: link.Lease, MaxQueue: 1000, MaxOpening: 4, MaxFinished: []int{2, 1000, 1000}[w.rng.IntN(3)],
		LaneIdle: time.Duration(w.rng.IntN(3)) * 5 * time.Second,
	}
	w.taped = w.rng.IntN(8) == 0
	w.troubles = w.drawTroubles()
	w.net.loses = w.troubles.lost
	w.store, w.blobs = newStore(w), newBlobs(w)
	w.nomad = &orchestrator{w: w, jobs: make(map[string]*laneJob), version: 1}
	if seed%2 == 1 {
		w.nomad.over = make(map[string]bool)
	}
	w.users = users{w: w, gangs: make(map[gang.ID]*wish), asked: make(map[int]*wish)}
	for i := range nodes {
		w.nodes = append(w.nodes, newNode(w, i, services+place(agents+i)))
	}
	for i := range agents {
		w.agents = append(w.agents, &agent{w: w, number: i, place: services + place(i)})
	}
	for _, a := range w.agents {
		a.link = newServer(a)
		w.after(w.between(0, time.Second), a.start)
	}
	w.users.operate()
	for _, n := range w.nodes {
		n.start()
		n.beat()
		n.repeatHello()
	}
	return w
}

func (w *world) nodeOf(id string) *node {
	for _, n := range w.nodes {
		if n.id == id {
			return n
		}
	}
	w.broken("there is no node %s", id)
	return nil
}

// leader is an agent that believes that it leads, and can be asked; nil for none.
func (w *world) leader() *term {
	var found []*term
	for _, a := range w.agents {
		if a.up && !a.paused && a.term != nil && a.term.core != nil {
			found = append(found, a.term)
		}
	}
	if len(found) == 0 {
		return nil
	}
	return found[w.rng.IntN(len(found))]
}

// breach is a rule that is broken. It ends the play.
type breach struct{ what string }

func (w *world) broken(format string, args ...any) { panic(breach{fmt.Sprintf(format, args...)}) }

func (w *world) must(err error) {
	if err != nil {
		w.broken("this should not have happened: %v", err)
	}
}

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

// world is one simulation: all processes and the services that they rely on.
type world struct {
	clock
	seed       uint64
	net        network
	faultRates faultRates
	mutation   mutation
	rules      coordinator.Config
	site       site

	store  *store
	nomad  *fakeNomad
	blobs  *blobs
	agents []*agent
	nodes  []*node
	users  users

	running map[runner.Attempt]*computation
	// ports maps the port of each member 0 to its computation. lastPort is the last port assigned.
	ports         map[uint32]*computation
	lastPort      uint32
	latestAttempt map[string]*computation // each gang's newest attempt
	history
	rolledBack    rolledBack
	counts        map[string]int
	steps         int  // total steps of all cores
	recordsEngine bool // the engines' decisions are recorded and replayed
	terms         int  // number of leadership terms so far
	// undetected holds the gangs with a corruption that no leader could have detected.
	undetected map[string]bool
	// corruptions counts each gang's attempts with an injected corruption.
	corruptions map[string]int
	// changed holds the keys that the current transaction has written.
	changed []string
	// writing is the term whose transaction is being applied, or nil.
	writing *term
}

// rules is the scheduler configuration of every simulation. The other tiers preempt background work.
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

func newWorld(seed uint64, m mutation) *world {
	const agents = 3
	nodes := 4
	if seed%3 == 0 { // enough for many nodes to be silent while others are not
		nodes = 6
	}
	w := &world{
		clock: newClock(seed), seed: seed, mutation: m, net: newNetwork(int(serviceCount) + agents + nodes),
		running: make(map[runner.Attempt]*computation), ports: make(map[uint32]*computation), latestAttempt: make(map[string]*computation), rolledBack: newRolledBack(), counts: make(map[string]int), undetected: make(map[string]bool), corruptions: make(map[string]int), history: newHistory(),
	}
	w.rules = coordinator.Config{
		Rules: rules, ReadyTimeout: 30 * time.Second, Lease: link.Lease, MaxQueue: 1000, MaxOpening: 4, MaxFinished: []int{2, 1000, 1000}[w.rng.IntN(3)],
		LaneIdle: time.Duration(w.rng.IntN(3)) * 5 * time.Second,
	}
	w.recordsEngine = w.rng.IntN(8) == 0
	w.faultRates = w.drawFaultRates()
	w.net.lossOneIn = w.faultRates.messagesLost
	w.store = newStore(w)
	w.blobs = newBlobs(w)
	w.nomad = &fakeNomad{w: w, jobs: make(map[string]*laneJob), version: 1}
	if seed%2 == 1 {
		w.nomad.stoppedJobs = make(map[string]bool)
	}
	w.users = users{w: w, gangs: make(map[gang.ID]*userGang), pending: make(map[int]*userGang)}
	for i := range nodes {
		w.nodes = append(w.nodes, newNode(w, i, serviceCount+place(agents+i)))
	}
	for i := range agents {
		w.agents = append(w.agents, &agent{w: w, number: i, place: serviceCount + place(i)})
	}
	for _, a := range w.agents {
		a.link = newServer(a)
		w.after(w.between(0, time.Second), a.start)
	}
	w.users.operate()
	for _, n := range w.nodes {
		n.start()
		n.heartbeatLoop()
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
	w.failf("there is no node %s", id)
	return nil
}

// leader returns the term of a responsive agent that believes that it is the leader, or nil.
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

// violation is the panic value for a violated invariant. It ends the simulation.
type violation struct{ what string }

func (w *world) failf(format string, args ...any) { panic(violation{fmt.Sprintf(format, args...)}) }

func (w *world) must(err error) {
	if err != nil {
		w.failf("unexpected error: %v", err)
	}
}

package simtest

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

// users submits gangs and cancels some of them.
type users struct {
	w *world
	// gangs holds the accepted gangs. pending holds the requests that have no reply yet, keyed by reply number.
	gangs    map[gang.ID]*userGang
	pending  map[int]*userGang
	requests int
	// extraSteps is added to the number of steps of every gang.
	extraSteps int
	// edit, if set, changes each gang.
	edit func(*gang.Spec)
	// unattended is true if no operator releases anything.
	unattended bool

	pipelines []*pipeline
}

// userGang is a gang that a user submits.
type userGang struct {
	spec      gang.Spec
	steps     int
	cancelled bool    // the user requested its cancellation
	id        gang.ID // empty until it is accepted
}

func (u *users) anyGang() *userGang {
	w := u.w
	shape := [][2]int{{16, 8}, {8, 4}, {8, 8}, {32, 8}, {4, 4}, {1, 1}}[w.rng.IntN(6)]
	g := &userGang{steps: 3 + w.rng.IntN(30) + u.extraSteps}
	g.spec = gang.Spec{
		Name: "g", Template: templates[min(w.rng.IntN(5), 1)^1], GPUs: shape[0], GPUsPerNode: shape[1], InfraRetries: 100,
		Tier: []string{"interactive", "production", "background"}[w.rng.IntN(3)], Tenant: []string{"a", "b", "default"}[w.rng.IntN(3)],
		Estimate: time.Duration(1+w.rng.IntN(100)) * time.Second, Params: fmt.Appendf(nil, `{"steps":%d}`, g.steps),
		Timeouts: gang.HangTimeouts{Step: 30 * time.Second},
	}
	if g.spec.Tenant == "b" && g.spec.GPUs > 16 {
		g.spec.Tenant = "a"
	}
	if g.spec.GPUs > g.spec.GPUsPerNode && w.rng.IntN(2) == 0 {
		g.spec.Elastic = []gang.Size{{GPUs: g.spec.GPUs / 2, Run: 20 * time.Second}, {GPUs: g.spec.GPUs, Run: 10 * time.Second}}
	} else if g.spec.GPUs == 8 && g.spec.GPUsPerNode == 4 && g.steps%2 == 0 {
		g.spec.GPUsPerNode = 2
		g.spec.MembersPerNode = 3
	}
	if g.spec.Template == "ddim" && w.rng.IntN(2) == 0 {
		g.spec.Checkpoint = &gang.Checkpoint{Retain: new(10 * time.Second)}
	}
	w.addOverrides(&g.spec, g.steps)
	if u.edit != nil {
		u.edit(&g.spec)
	}
	return g
}

// submit sends a gang to an agent that believes that it is the leader. It returns false if there is none.
func (u *users) submit() bool {
	t := u.w.leader()
	if t == nil {
		return false
	}
	g := u.anyGang()
	u.w.chooseModel(&g.spec)
	u.requests++
	g.spec.User = fmt.Sprint("user-", u.requests)
	u.pending[u.requests] = g
	t.observe(msg.SubmitRequest{
		Specs: []gang.Spec{g.spec}, Templates: map[string]msg.Template{g.spec.Template: u.w.template(g.spec.Template, u.w.nomad.version)}, Reply: u.requests,
	})
	return true
}

// cancel cancels a random gang.
func (u *users) cancel() {
	all := slices.Sorted(maps.Keys(u.gangs))
	t := u.w.leader()
	if t == nil || len(all) == 0 {
		return
	}
	id := all[u.w.rng.IntN(len(all))]
	u.gangs[id].cancelled = true
	u.w.counts["cancelled"]++
	t.observe(msg.CancelRequest{ID: id})
}

// hold holds or reorders a random gang.
func (u *users) hold() {
	all := slices.Sorted(maps.Keys(u.gangs))
	t := u.w.leader()
	if t == nil || len(all) == 0 {
		return
	}
	id := all[u.w.rng.IntN(len(all))]
	if u.w.rng.IntN(2) == 0 {
		t.observe(msg.ReorderRequest{ID: id, Last: u.w.rng.IntN(2) == 0})
		return
	}
	t.observe(msg.HoldRequest{ID: id, Held: true})
}

// saveAndStop pauses a running gang, or cancels it with a last save. The method operate later releases a paused gang.
func (u *users) saveAndStop() {
	w := u.w
	running := slices.DeleteFunc(slices.Sorted(maps.Keys(u.gangs)), func(id gang.ID) bool {
		return w.countStored(gang.RecordKey(id), "state", string(gang.Running)) == 0
	})
	t := w.leader()
	if t == nil || len(running) == 0 {
		return
	}
	id := running[w.rng.IntN(len(running))]
	o := gang.StopOptions{Action: gang.StopPause, Force: w.rng.IntN(3) == 0, Timeout: w.between(0, 5*time.Second)}
	if w.rng.IntN(4) == 0 {
		o.Action = gang.StopCancel
		u.gangs[id].cancelled = true
	}
	w.counts["last saves requested"]++
	t.observe(msg.StopRequest{ID: id, StopOptions: o})
}

// operate periodically does an operator's chores: it deletes corrupted records, ends quarantines and releases held gangs.
func (u *users) operate() {
	if u.unattended {
		return
	}
	u.w.after(u.w.between(10*time.Second, time.Minute), u.operate)
	t := u.w.leader()
	if t == nil {
		return
	}
	for _, key := range slices.Sorted(maps.Keys(u.w.store.pairs)) {
		if string(u.w.store.pairs[key].Value) == corruptValue { // delete it, as the leader's log message instructs
			delete(u.w.store.pairs, key)
			continue
		}
		if uuid, is := strings.CutPrefix(key, prefix+"quarantine/"); is {
			t.observe(msg.EndQuarantineRequest{GPU: uuid})
		}
		if id, is := strings.CutPrefix(key, prefix+"gangs/"); is && bytes.Contains(u.w.store.pairs[key].Value, []byte(`"held":true`)) {
			t.observe(msg.HoldRequest{ID: gang.ID(id)})
		}
	}
}

// answered handles a response, and checks that an accepted gang is already durable.
func (u *users) answered(_ *term, a msg.Answer) {
	u.pipelineAnswered(a)
	g := u.pending[a.Reply]
	if g == nil {
		return
	}
	delete(u.pending, a.Reply)
	if a.Err != nil {
		u.w.logf("a submission is refused: %v", a.Err)
		return
	}
	id := a.Statuses[0].ID
	if u.w.store.pairs[prefix+gang.RecordKey(id)] == nil {
		if u.w.rolledBack.gangs[id] {
			return // a restore lost it between the commit and the response
		}
		u.w.failf("gang %s was accepted without a record in Consul", id)
	}
	g.id = id
	u.gangs[id] = g
}

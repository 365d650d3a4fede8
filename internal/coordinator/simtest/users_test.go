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
	// gangs holds the accepted gangs, and pending holds the unanswered requests by reply number.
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
	x := &userGang{steps: 3 + w.rng.IntN(30) + u.extraSteps}
	x.spec = gang.Spec{
		Name: "g", Template: templates[min(w.rng.IntN(5), 1)^1], GPUs: shape[0], GPUsPerNode: shape[1], InfraRetries: 100,
		Tier: []string{"interactive", "production", "background"}[w.rng.IntN(3)], Tenant: []string{"a", "b", "default"}[w.rng.IntN(3)],
		Estimate: time.Duration(1+w.rng.IntN(100)) * time.Second, Params: fmt.Appendf(nil, `{"steps":%d}`, x.steps),
		Timeouts: gang.HangTimeouts{Step: 30 * time.Second},
	}
	if x.spec.Tenant == "b" && x.spec.GPUs > 16 {
		x.spec.Tenant = "a"
	}
	if x.spec.GPUs > x.spec.GPUsPerNode && w.rng.IntN(2) == 0 {
		x.spec.Elastic = []gang.Size{{GPUs: x.spec.GPUs / 2, Run: 20 * time.Second}, {GPUs: x.spec.GPUs, Run: 10 * time.Second}}
	} else if x.spec.GPUs == 8 && x.spec.GPUsPerNode == 4 && x.steps%2 == 0 {
		x.spec.GPUsPerNode = 2
		x.spec.MembersPerNode = 3
	}
	if x.spec.Template == "ddim" && w.rng.IntN(2) == 0 {
		x.spec.Checkpoint = &gang.Checkpoint{Retain: new(10 * time.Second)}
	}
	w.addOverrides(&x.spec, x.steps)
	if u.edit != nil {
		u.edit(&x.spec)
	}
	return x
}

// submit sends a gang to an agent that believes that it is the leader. It returns false if there is none.
func (u *users) submit() bool {
	t := u.w.leader()
	if t == nil {
		return false
	}
	x := u.anyGang()
	u.w.chooseModel(&x.spec)
	u.requests++
	u.pending[u.requests] = x
	t.observe(msg.SubmitRequest{
		Specs: []gang.Spec{x.spec}, Templates: map[string]msg.Template{x.spec.Template: u.w.template(x.spec.Template, u.w.nomad.version)}, Reply: u.requests,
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

// saveAndStop pauses a running gang, or cancels it with a last save. operate releases it.
func (u *users) saveAndStop() {
	w := u.w
	running := slices.DeleteFunc(slices.Sorted(maps.Keys(u.gangs)), func(id gang.ID) bool {
		return w.stored(gang.RecordKey(id), "state", string(gang.Running)) == 0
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
		if string(u.w.store.pairs[key].Value) == damaged { // as the log message instructs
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
	x := u.pending[a.Reply]
	if x == nil {
		return
	}
	delete(u.pending, a.Reply)
	if a.Err != nil {
		u.w.logf("a user is refused: %v", a.Err)
		return
	}
	id := a.Statuses[0].ID
	if u.w.store.pairs[prefix+gang.RecordKey(id)] == nil {
		if u.w.rolledBack.gangs[id] {
			return // a restore lost it between the commit and the response
		}
		u.w.failf("gang %s was accepted, and has no record", id)
	}
	x.id = id
	u.gangs[id] = x
}

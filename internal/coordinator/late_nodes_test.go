package coordinator

import (
	"errors"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

// failOverWithLateNode runs a background gang on one of two nodes. Then a new leader takes over, which the idle node does not reach.
func failOverWithLateNode(t *testing.T) (w *world, background gang.ID, late *simNode) {
	w = ready(t, 1, 2, 2)
	w.runSteps = 1_000_000
	spec := simSpec(8, 8)
	spec.Tier = "background"
	background = w.submit(spec)
	w.until(2, "running", func() bool { return w.state(background) == gang.Running })
	unprotected := w.now.Add(time.Minute)
	w.until(2, "a minute has passed", func() bool { return w.now.After(unprotected) })
	late = w.nodes[0]
	if w.core.gangs.Get(background).Members()[0].Node == late.id {
		late = w.nodes[1]
	}
	w.boot(2)
	delete(w.mail, "device "+late.id)
	delete(w.mail, "driver "+late.id)
	w.until(2, "Nomad has listed the nodes", w.core.nodes.Listed)
	return w, background, late
}

func TestFailover_AcceptsGangsBeforeTheNodesReport(t *testing.T) {
	w, _, late := failOverWithLateNode(t)
	id := w.submit(simSpec(8, 8))
	if w.core.step.Deciding() || w.state(id) != gang.Queued {
		t.Fatalf("deciding is %t, and the gang is %s", w.core.step.Deciding(), w.state(id))
	}
	w.tell(msg.SubmitRequest{Specs: []gang.Spec{simSpec(64, 8)}, Templates: map[string]msg.Template{"ddim": {Version: w.version}}, Reply: 99})
	if err := w.answers[99].Err; !errors.Is(err, gang.ErrNotNow) {
		t.Errorf("a gang that fits no known nodes was answered with %v, want a retry", err)
	}
	w.hello(late)
	w.until(2, "it runs", func() bool { return w.state(id) == gang.Running })
}

func TestFailover_PreemptsNothingWhileIdleNodesAreLate(t *testing.T) {
	w, background, late := failOverWithLateNode(t)
	arrival := w.now.Add(lanes.FailoverGrace - 2*time.Second)
	w.until(2, "deciding", w.core.step.Deciding)
	id := w.submit(simSpec(8, 8))
	w.until(2, "the node arrives", func() bool { return w.now.After(arrival) })
	w.hello(late)
	w.until(2, "it runs", func() bool { return w.state(id) == gang.Running })
	if g := w.core.gangs.Get(background); g.State() != gang.Running || g.Attempt() != 1 {
		t.Errorf("the background gang is %s in attempt %d", g.State(), g.Attempt())
	}
}

func TestFailover_PreemptsIfALateNodeNeverArrives(t *testing.T) {
	w, background, _ := failOverWithLateNode(t)
	limit := w.now.Add(lanes.FailoverGrace + time.Second)
	w.submit(simSpec(8, 8))
	w.until(2, "the preemption", func() bool { return w.state(background) != gang.Running })
	if w.now.After(limit) {
		t.Errorf("the preemption began %s too late", w.now.Sub(limit))
	}
}

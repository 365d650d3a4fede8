package coordinator

import (
	"errors"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

func (w *world) nameNode(i int, name string) {
	v := w.nodeView(i, 2)
	v.Name = name
	w.send(msg.NodeChanged{Node: v})
}

func specOn(gpus int, nodes ...string) gang.Spec {
	spec := simSpec(gpus, 0)
	spec.Nodes = nodes
	return spec
}

func TestNamedNodes_ConfineAGang(t *testing.T) {
	w := readyWorld(t, 1, 3, 2)
	w.nameNode(2, "c")
	first := w.core.gangs.Get(w.submit(specOn(8, "c")))
	second := w.core.gangs.Get(w.submit(specOn(8, "c")))
	if m := first.Members(); len(m) != 1 || m[0].Node != "node-2" || second.State() != gang.Queued {
		t.Fatalf("the first gang is on %v and the second is %s; want node-2 and queued", m, second.State())
	}
	if pending := w.core.engine.Demand(w.now).Pending; len(pending) != 0 {
		t.Errorf("the capacity planner would order nodes for %v", pending)
	}
	w.nameNode(1, "c") // as after a reinstallation
	if m := second.Members(); len(m) != 1 || m[0].Node != "node-1" {
		t.Fatalf("the second gang is on %v, want node-1", m)
	}
	w.until(2, "both succeed", func() bool { return first.State() == gang.Succeeded && second.State() == gang.Succeeded })
	w.tickFor(time.Second)
	if w.sizeOf("nodesets.Named.") != 0 {
		t.Errorf("%d sets outlive their gangs", w.sizeOf("nodesets.Named."))
	}
}

func TestNamedNodes_RefuseWhatCannotRun(t *testing.T) {
	w := readyWorld(t, 1, 3, 2)
	w.nameNode(0, "a")
	for _, spec := range []gang.Spec{specOn(8, "a", "typo"), specOn(16, "a")} {
		_, err := w.core.View().DryRun(msg.SubmitRequest{Specs: []gang.Spec{spec}})
		if refused, ok := errors.AsType[*gang.RefusedError](err); !ok || refused.Field != "nodes" {
			t.Errorf("%d GPUs on %v: got %v, want a refusal of nodes", spec.GPUs, spec.Nodes, err)
		}
	}
}

func TestNamedNodes_MustShareTheRequiredDomain(t *testing.T) {
	w := readyWorld(t, 1, 4, 2)
	w.editRules = func(rules *scheduler.Config) { rules.Require = "leaf" }
	w.failOver()
	if nodes := w.core.View().Nodes(); nodes[1].Fabric != "l0" || nodes[2].Fabric != "l1" {
		t.Errorf("fabrics %q and %q, want l0 and l1", nodes[1].Fabric, nodes[2].Fabric)
	}
	for other, refused := range map[string]bool{"client-0": false, "client-2": true} {
		if _, err := w.core.View().DryRun(msg.SubmitRequest{Specs: []gang.Spec{specOn(16, "client-1", other)}}); (err != nil) != refused {
			t.Errorf("client-1 and %s: %v", other, err)
		}
	}
}

func TestNamedNodes_MayBeSpotNodes(t *testing.T) {
	w := readyWorld(t, 1, 2, 2)
	w.reportSpot(w.nodes[0], nil)
	if state := w.state(w.submit(specOn(8, "client-0"))); state != gang.Launching {
		t.Errorf("a gang without a checkpoint that names a spot node is %s", state)
	}
}

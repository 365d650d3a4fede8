package coordinator

import (
	"errors"
	"strings"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

func specIn(datacenter string) gang.Spec {
	spec := simSpec(8, 8)
	spec.Overrides = &gang.Overrides{Constraints: []gang.Constraint{{Attribute: "${node.datacenter}", Value: datacenter}}}
	return spec
}

func TestGangConstraints_RestrictOnlyTheirGang(t *testing.T) {
	w := readyWorld(t, 1, 3, 2)
	w.setDatacenters("a", "b", "c")
	stuck, other := w.submit(specIn("z")), w.submit(specIn("b"))
	if code, why, _, _ := w.core.engine.Explainer(w.now).Explain(stuck); code != client.WaitConstraint || !strings.Contains(why, "the gang's constraint ${node.datacenter} = z") {
		t.Fatalf("the gang waits with code %q: %s", code, why)
	}
	w.setDatacenters("a", "b", "z")
	for id, node := range map[gang.ID]string{stuck: "node-2", other: "node-1"} {
		if m := w.core.gangs.Get(id).Members(); len(m) != 1 || m[0].Node != node {
			t.Errorf("%s is on %v, want %s", id, m, node)
		}
	}
}

func TestGangConstraints_TenantLimits(t *testing.T) {
	w := readyWorld(t, 1, 1, 2)
	w.setDatacenters("a")
	w.core.cfg.Policy.Defaults.MaxConstraintSets = 1
	w.core.cfg.Policy.Defaults.MaxMemoryPerGPU = 100
	w.submit(specIn("y"))
	greedy := specIn("y")
	greedy.Overrides.MemoryMaxMiB = 801
	for field, spec := range map[string]gang.Spec{"": specIn("y"), "constraints": specIn("z"), "memory_max": greedy} {
		_, err := w.core.View().DryRun(msg.SubmitRequest{Specs: []gang.Spec{spec}})
		if refused, _ := errors.AsType[*gang.RefusedError](err); (err == nil) != (field == "") || refused != nil && refused.Field != field {
			t.Errorf("got %v, want a refusal of %q", err, field)
		}
	}
}

package coordinator

import (
	"testing"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

func specWithUpload() gang.Spec {
	spec := simSpec(8, 8)
	spec.Reuse, spec.Overrides = gang.ReuseNever, &gang.Overrides{Files: map[string]gang.Artifact{"a": {Key: "uploads/a"}}}
	return spec
}

func TestGangAvoidsAKeeperWithoutARequiredCapability(t *testing.T) {
	for attempts, spec := range map[int]gang.Spec{1: simSpec(8, 8), 2: specWithUpload()} {
		w := warmWorld(t, 80, 2, 2)
		id := w.submit(spec)
		w.until(2, "a keeper", func() bool { return len(w.keepers) == 1 })
		k := w.keepersInOrder()[0]
		hello := w.mail[string(k.lane)][0].(msg.KeeperAdmit)
		hello.Capabilities = nil
		w.mail[string(k.lane)][0] = hello
		outdated := w.core.gangs.Get(id).Members()[0].Node
		w.until(2, "success", func() bool { return w.state(id) == gang.Succeeded })
		r, stays := w.core.gangs.Get(id).Record(), attempts == 1
		if r.Attempt != attempts || r.Failures != 0 || (r.Members[0].Node == outdated) != stays {
			t.Errorf("attempt %d on %s after %d failures; want attempt %d, with %s outdated", r.Attempt, r.Members[0].Node, r.Failures, attempts, outdated)
		}
	}
}

func TestReferencesLastUntilTheGangEnds(t *testing.T) {
	w := warmWorld(t, 80, 1, 1)
	id := w.submit(specWithUpload())
	w.restart(1)
	if refs := w.core.View().References(); !refs.Gangs[id] || !refs.Uploads["uploads/a"] {
		t.Errorf("after a failover: %v", refs)
	}
	w.until(1, "success", func() bool { return w.state(id) == gang.Succeeded })
	if refs := w.core.View().References(); len(refs.Gangs)+len(refs.Uploads) > 0 {
		t.Errorf("after the end: %v", refs)
	}
}

package coordinator

import (
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/nomad/feasibility"
	"github.com/gangd/gangd/internal/policy"
)

func imageSpec(layered bool, user gang.UnixUser) gang.Spec {
	spec := simSpec(8, 8)
	spec.Overrides = &gang.Overrides{Image: "torch", Jobspec: &gang.Jobspec{User: user}}
	spec.Pins = gang.Pins{{Kind: gang.PinImage, Name: "torch", Digest: cachedPin.Digest, Bytes: 1, Layered: layered}}
	return spec
}

// imageWorld returns a world with one node for each of the attributes, all with empty caches. Each has the form
// IMAGES/SIF: the values of the node's gang.ImagesAttribute and gang.SIFAttribute.
func imageWorld(t *testing.T, attributes ...string) *world {
	w := modelWorld(t, len(attributes))
	allowed := policy.Tenant{Images: policy.Images{Registries: []string{"*"}}}
	w.core.cfg.Policy.Tenants = map[string]policy.Tenant{"default": allowed, "acme": allowed, "globex": allowed}
	for i, value := range attributes {
		images, sif, _ := strings.Cut(value, "/")
		v := w.nodeView(i, 2)
		v.Properties = &feasibility.Node{ID: v.ID, Attributes: map[string]string{gang.ImagesAttribute: images, gang.SIFAttribute: sif}}
		w.send(msg.NodeChanged{Node: v})
		w.send(msg.CacheReported{UUIDs: w.nodes[i].uuids, Report: weights.Report{CapacityBytes: 1 << 40}})
	}
	return w
}

func TestImages_GoOnlyToNodesThatCanRunThem(t *testing.T) {
	for _, c := range []struct {
		spec              gang.Spec
		attribute, reason string
	}{
		{imageSpec(true, "root"), "true", "downloading"},
		{imageSpec(true, ""), "", "upgrade gangd-driver"},
		{imageSpec(true, ""), "no overlayfs", "no overlayfs"},
		{imageSpec(true, ""), "true/no squashfs", "downloading"},
		{imageSpec(false, "root"), "true/no squashfs", "no squashfs"},
		{imageSpec(false, ""), "true/true", "downloading"},
		{imageSpec(false, ""), "no overlayfs", "no overlayfs"},
		{imageSpec(false, "root"), "", "upgrade gangd-driver"},
	} {
		w := imageWorld(t, c.attribute)
		id := w.submit(c.spec)
		w.tickFor(2 * time.Second)
		reason, _, _ := w.core.engine.Explainer(w.now).Reason(id)
		w.core.caches.Explain(id, &reason)
		if staged := w.core.caches.Tree().Knows(cachedPin.Digest); !strings.Contains(reason.Detail, c.reason) || staged != (c.reason == "downloading") {
			t.Errorf("attribute %q: staged = %t, reason %q, want %q", c.attribute, staged, reason.Detail, c.reason)
		}
	}
}

func TestImages_PrefetchSkipsOtherNodes(t *testing.T) {
	w := imageWorld(t, "", "no overlayfs", "true")
	pin := imageSpec(true, "").Pins[0]
	w.must(w.core.caches.Prefetch(w.now, weights.Prefetch{Pin: pin}))
	err := w.core.caches.Prefetch(w.now, weights.Prefetch{Pin: pin, Nodes: []string{"node-0"}})
	if nodes := w.core.View().Weights(pin.Digest).Nodes; len(nodes) != 1 || nodes[0].Node != "node-2" || err == nil {
		t.Errorf("copies: %+v; for a named node: %v", nodes, err)
	}
}

func TestImages_ScaleAnEmptyPool(t *testing.T) {
	w := poolWorld(t, onDemandPool())
	spec := imageSpec(true, "")
	spec.Overrides = nil // the template's image
	w.submit(spec)
	w.awaitWanted("demand", 1)
}

func TestImages_TenantsKeepTheirSubordinateIDs(t *testing.T) {
	w := imageWorld(t, "true")
	first := func(tenant string) uint32 {
		spec := imageSpec(true, "")
		spec.Tenant = tenant
		spec.SubordinateIDs = 1
		return w.core.gangs.Get(w.submit(spec)).Spec().SubordinateIDs
	}
	acme, globex := first("acme"), first("globex")
	w.restart(1)
	w.until(1, "the leader schedules", func() bool { return w.core.step.Deciding() })
	if again, created := w.core.userIDs.AssignRange("acme"); again != acme || created || acme == globex || acme <= 1<<31 {
		t.Errorf("acme has %d, then %d (new: %t); globex has %d", acme, again, created, globex)
	}
}

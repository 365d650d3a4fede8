package simtest

import (
	"fmt"
	"slices"
	"time"

	gpucheck "github.com/gangd/gangd/internal/check"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link"
	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// requiredCheckEvery mirrors the interval in package leader.
const requiredCheckEvery = 2 * time.Second

// checkNode makes a driver plugin test the blob store or connect to other nodes.
func (s *server) checkNode(check msg.CheckNode) {
	n := s.w.nodeWithGPU(check.UUID)
	if n == nil || s.hosts[n.number].driver == nil {
		return
	}
	st := s.hosts[n.number].driver
	s.w.send(&st.down, func() {
		result := n.runCheck(check)
		st.client.sendToAgent(st, func() { s.forward(link.Checked{UUIDs: n.uuids, Result: result}) })
	})
}

func (n *node) runCheck(check msg.CheckNode) *linkpb.CheckResult {
	result := &linkpb.CheckResult{Id: check.ID}
	for _, address := range check.Peers {
		peer := n.w.nodeOf(address)
		result.Reached = append(result.Reached, n.reaches(peer.place) && n.passesProbes() && peer.passesProbes())
	}
	if len(check.Peers) == 0 && (n.defects.checksFail || n.w.blobs.down || !n.reaches(atBlobs)) {
		result.BlobError = errStoreDown.Error()
	}
	return result
}

func (n *node) passesProbes() bool { return n.up && !n.defects.fabricDown && !n.defects.checksFail }

func (w *world) nodeWithGPU(uuid string) *node {
	for _, n := range w.nodes {
		if slices.Contains(n.uuids, uuid) {
			return n
		}
	}
	return nil
}

// requireChecks configures required_check, with a check program that has the bug b.
func (w *world) requireChecks(b bug) {
	w.rules.RequiredCheck = gpucheck.Requirement{
		On: []gpucheck.Trigger{gpucheck.OnFault, gpucheck.OnQuarantine}, Template: "script", Interval: 10 * time.Minute,
	}
	w.submitRequiredChecks(b)
}

// submitRequiredChecks simulates the leader's loop of the same name.
func (w *world) submitRequiredChecks(b bug) {
	w.after(requiredCheckEvery, func() { w.submitRequiredChecks(b) })
	t := w.leader()
	if t == nil {
		return
	}
	name := w.rules.RequiredCheck.Template
	for _, due := range t.core.View().DueChecks() {
		w.counts["required checks"]++
		spec := gpucheck.Required(name, len(due.UUIDs))
		spec.Tenant = gang.WarmupTenant
		spec.Tier = w.rules.Rules.Tiers[0].Name
		spec.Nodes = []string{due.Node}
		spec.Checks = due.UUIDs
		spec.Params = fmt.Appendf(nil, `{"steps":%d,"bug":%q}`, failingStep, b)
		t.observe(msg.SubmitRequest{Specs: []gang.Spec{spec}, Templates: map[string]msg.Template{name: w.template(name, w.nomad.version)}})
	}
}

package config

import (
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"

	"github.com/gangd/gangd/internal/gang"
)

// eventKinds lists the attributes that each kind of event requires, in addition to its time.
var eventKinds = []struct {
	kind  EventKind
	needs []string
}{
	{NodeDown, []string{"node"}},
	{NodeUp, []string{"node"}},
	{GPUBad, []string{"node", "gpu"}},
	{GPUOK, []string{"node", "gpu"}},
	{Drain, []string{"node"}},
	{Undrain, []string{"node"}},
	{SpotNotice, []string{"node", "notice"}},
	{Slow, []string{"node", "factor"}},
	{Cancel, []string{"gang"}},
}

func (r *scenarioReader) event(b *hcl.Block) {
	e := ScenarioEvent{Line: b.DefRange.Start.Line}
	var kind, id string
	var kinds []string
	for _, k := range eventKinds {
		kinds = append(kinds, string(k.kind))
	}
	found := r.read(b.Body, []attribute{
		{name: "at", required: true, set: duration(&e.At), doc: "The time of the event, from the start of the simulation."},
		{name: "kind", required: true, set: oneOf(&kind, kinds...),
			doc: "What happens. `node_down` is a confirmed loss, so gangs restart without waiting for `lost_after`."},
		{name: "node", set: nonEmptyText(&e.Node), doc: "The node concerned, which every kind but `cancel` requires."},
		{name: "gpu", set: intBetween(&e.GPU, 0, maxCount), doc: "The index of the GPU, for `gpu_bad` and `gpu_ok`."},
		{name: "gang", set: nonEmptyText(&id), doc: "The gang to cancel, for `cancel`."},
		{name: "notice", set: duration(&e.Notice), doc: "The time until the node is gone, for `spot_notice`."},
		{name: "factor", set: factor(&e.Factor), doc: "How many times longer members take on the node, for `slow`."},
	})
	e.Kind = EventKind(kind)
	e.Gang = gang.ID(id)
	r.checkEventAttributes(e.Kind, found, b.DefRange)
	if e.Node != "" {
		r.checkDeclaredLater("node", e.Node, found.at["node"])
	}
	if id != "" {
		r.checkDeclaredLater("gang", id, found.at["gang"])
	}
	if at, given := found.at["gpu"]; given && !found.invalid["gpu"] {
		r.deferred = append(r.deferred, func() { r.checkGPU(e, at) })
	}
	r.scenario.Events = append(r.scenario.Events, e)
}

// checkEventAttributes reports an event's missing attributes, and those that do not apply to its kind.
func (r *scenarioReader) checkEventAttributes(kind EventKind, found attrRanges, blockRange hcl.Range) {
	for _, k := range eventKinds {
		if k.kind != kind {
			continue
		}
		for _, name := range []string{"node", "gpu", "gang", "notice", "factor"} {
			at, given := found.at[name]
			switch needed := slices.Contains(k.needs, name); {
			case needed && !given:
				r.diags = append(r.diags, newDiagnostic(name, blockRange, "Missing "+name,
					fmt.Sprintf("An event of kind %q needs %s.", kind, strings.Join(k.needs, " and "))))
			case !needed && given:
				r.errorf(name, at, "%s does not apply to an event of kind %q.", name, kind)
			}
		}
	}
}

func (r *scenarioReader) checkGPU(e ScenarioEvent, at hcl.Range) {
	for _, n := range r.scenario.Nodes {
		if n.ID == e.Node && e.GPU >= len(n.GPUs) {
			r.errorf("gpu", at, "GPU %d is out of range: node %s has %d, numbered from 0.", e.GPU, n.ID, len(n.GPUs))
		}
	}
}

package coordinator

import (
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

func TestSubmit_NeedScalesWithDerivedMemberSize(t *testing.T) {
	w := readyWorld(t, 1, 2, 2)
	spec := simSpec(16, 0)
	template := msg.Template{Version: w.version, Need: gang.Need{CPUMHz: 100, MemoryMiB: 256}, NeedPerGPU: gang.Need{CPUMHz: 10, MemoryMiB: 100}}
	template.Fill(&spec)
	w.send(msg.SubmitRequest{Specs: []gang.Spec{spec}, Templates: map[string]msg.Template{spec.Template: template}, Reply: 1})
	w.must(w.answers[1].Err)
	if got := w.core.gangs.Get(w.answers[1].Statuses[0].ID).Spec().MemberNeed; got != (gang.Need{CPUMHz: 100, MemoryMiB: 800}) {
		t.Errorf("a member with 8 GPUs needs %+v", got)
	}
}

func TestIncompatibleVolume_FailsUnlessExclusive(t *testing.T) {
	for mode, want := range map[string]gang.State{"": gang.Failed, gang.AccessSingleWriter: gang.Succeeded} {
		w := readyWorld(t, 1, 1, 2)
		spec := simSpec(4, 4)
		spec.Reuse = gang.ReuseNever
		spec.Overrides = &gang.Overrides{Volumes: []gang.Volume{{Source: "d", AccessMode: mode}}}
		g := w.core.gangs.Get(w.submit(spec))
		for attempt := range maxVolumeMismatches {
			w.until(2, "an attempt", func() bool { return g.State() == gang.Launching && len(g.Attempts()) == attempt })
			w.send(msg.LaneBlocked{Lane: g.Members()[0].Lane, Reason: `1 filtered by constraint "missing compatible host volumes"`, Mismatch: true})
			w.tickFor(blockedLaneTimeout + time.Second)
		}
		w.until(2, "the end", func() bool { return g.State().Terminal() })
		if g.State() != want || want == gang.Failed && !strings.Contains(g.Why(), "attachment_mode") {
			t.Errorf("mode %q: %s: %s", mode, g.State(), g.Why())
		}
	}
}

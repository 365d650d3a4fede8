package coordinator

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

// laneTemplateVersions returns the template versions in the pending OpenLane calls of a gang's lanes, and those in
// the lanes' records.
func (w *world) laneTemplateVersions(id gang.ID) (ordered, written []uint64) {
	for _, m := range w.core.gangs.Get(id).Members() {
		for _, a := range w.calls[string(m.Lane)] {
			if open, is := a.(msg.OpenLane); is {
				ordered = append(ordered, open.TemplateVersion)
			}
		}
		l, err := gang.DecodeLane(gang.LaneKey(m.Node, m.Lane), w.kv[gang.LaneKey(m.Node, m.Lane)])
		w.must(err)
		written = append(written, l.TemplateVersion)
	}
	return ordered, written
}

// changeTemplate simulates an operator registering a new version. Nomad keeps no versions before oldest.
func (w *world) changeTemplate(oldest uint64) {
	w.version++
	w.oldestVersion = oldest
	w.post("nomad", msg.TemplateSeen{Name: "ddim", Version: w.version})
}

func TestTemplateVersion_IsTheSameForAllLanesOfAnAttempt(t *testing.T) {
	w := readyWorld(t, 30, 2, 2)
	w.version = 7 // Nomad's event for it has not arrived yet
	id := w.submit(simSpec(16, 8))
	want := []uint64{7, 7}
	if ordered, written := w.laneTemplateVersions(id); !slices.Equal(ordered, want) || !slices.Equal(written, want) {
		t.Errorf("the lanes are opened from template versions %d and record %d, want 7 for both", ordered, written)
	}
	lanes := w.core.gangs.Get(id).Members()
	w.call(string(lanes[0].Lane))
	w.changeTemplate(1)
	w.until(2, "the template event", func() bool { return w.core.templates.Version("ddim") == 8 })
	w.restart(2)
	w.send(msg.Tick{}) // starts the probe, for which the lanes wait
	w.send(msg.TemplateProbed{Name: "ddim", Version: w.version})
	if ordered, _ := w.laneTemplateVersions(id); !slices.Equal(ordered, want) {
		t.Errorf("after a failover the lanes are opened from template versions %d, want 7", ordered)
	}
	w.until(2, "success", func() bool { return w.state(id) == gang.Succeeded })
	if rec := w.core.gangs.Get(id).Record(); rec.Attempt != 1 {
		t.Errorf("the gang is in attempt %d, want 1", rec.Attempt)
	}
	next := w.submit(simSpec(16, 8))
	w.until(2, "the next launch", func() bool { return w.state(next) == gang.Launching })
	if ordered, _ := w.laneTemplateVersions(next); !slices.Equal(ordered, []uint64{8, 8}) {
		t.Errorf("the next gang's lanes are opened from template versions %d, want 8", ordered)
	}
}

// A late event for an older version is ignored, and so is an event for a job that no gang uses.
func TestTemplateVersion_NeverDecreases(t *testing.T) {
	w := readyWorld(t, 31, 2, 2)
	w.version = 7
	w.submit(simSpec(1, 1))
	w.send(msg.TemplateSeen{Name: "ddim", Version: 6})
	w.send(msg.TemplateSeen{Name: "other", Version: 9})
	if names, v := w.core.templates.Names(), w.core.templates.Version("ddim"); len(names) != 1 || v != 7 {
		t.Errorf("templates %v, version %d", names, v)
	}
}

// If Nomad no longer has the template version, the gang restarts with the current one, on the same nodes if
// necessary, and spends no retry.
func TestTemplateVersion_MissingRestartsTheAttempt(t *testing.T) {
	for name, notified := range map[string]bool{"the next version is known": true, "the next version is unknown": false} {
		t.Run(name, func(t *testing.T) {
			w := readyWorld(t, 32, 2, 2)
			w.version = 7
			id := w.submit(simSpec(16, 8))
			w.version = 8
			w.oldestVersion = 8
			if notified {
				w.send(msg.TemplateSeen{Name: "ddim", Version: 8})
			}
			w.until(2, "second attempt", func() bool { return w.core.gangs.Get(id).Attempt() == 2 })
			want := []uint64{8, 8}
			if !notified {
				want = []uint64{0, 0}
			}
			if ordered, _ := w.laneTemplateVersions(id); !slices.Equal(ordered, want) {
				t.Errorf("the lanes are opened from template versions %d, want %d", ordered, want)
			}
			rec := w.core.gangs.Get(id).Record()
			if rec.Failures != 0 || len(rec.Avoid) != 0 || !mentions(rec.Why, "ddim", msg.ErrTemplateVersion.Error()) {
				t.Errorf("failures %d, avoids %v, why %q", rec.Failures, rec.Avoid, rec.Why)
			}
			w.until(2, "success", func() bool { return w.state(id) == gang.Succeeded })
			if n := w.core.gangs.Get(id).Attempt(); n != 2 {
				t.Errorf("the gang is in attempt %d, want 1", n)
			}
		})
	}
}

// The newest version cannot be missing, so such an error counts as an ordinary failure, and retries are bounded.
func TestTemplateVersion_MissingNewestSpendsARetry(t *testing.T) {
	w := readyWorld(t, 33, 2, 2)
	w.version = 0
	id := w.submit(simSpec(8, 8))
	w.send(msg.LaneOpened{Lane: w.core.gangs.Get(id).Members()[0].Lane, Err: msg.ErrTemplateVersion})
	if rec := w.core.gangs.Get(id).Record(); rec.Failures != 1 {
		t.Errorf("failures %d", rec.Failures)
	}
}

// refuseConfig makes Nomad report that a node rejects the template's config.
func (w *world) refuseConfig(id gang.ID, member int) (node string) {
	m := w.core.gangs.Get(id).Members()[member]
	w.send(msg.LaneJobChanged{Job: msg.LaneJob{
		Job: w.core.lanes.Get(m.Lane).Job(), Lane: m.Lane, Allocation: "alloc-" + string(m.Lane), Ended: true, Failed: true, Invalid: true,
		Message: `Failed Validation: no variable named "meta.x"`,
	}})
	return m.Node
}

// blockKeepers keeps Nomad from starting any keepers.
func (w *world) blockKeepers() {
	for _, n := range w.nodes {
		n.silent = true
	}
}

func TestInvalidTemplate_IsRetriedOnAnotherNode(t *testing.T) {
	w := readyWorld(t, 34, 4, 2)
	w.blockKeepers()
	id := w.submit(simSpec(8, 8))
	first := w.refuseConfig(id, 0)
	w.until(2, "second attempt", func() bool { return w.core.gangs.Get(id).Attempt() == 2 })
	rec := w.core.gangs.Get(id).Record()
	if rec.Failures != 1 || !slices.Equal(rec.Avoid, []string{first}) || !strings.Contains(rec.Why, `Failed Validation: no variable named "meta.x"`) {
		t.Fatalf("failures %d, avoids %v, why %q", rec.Failures, rec.Avoid, rec.Why)
	}
	for _, n := range w.nodes {
		n.silent = false
	}
	w.until(2, "success", func() bool { return w.state(id) == gang.Succeeded })
}

func TestInvalidTemplate_FailsGangAfterTwoNodes(t *testing.T) {
	for name, gpus := range map[string]int{"one after the other": 8, "both in one attempt": 16} {
		t.Run(name, func(t *testing.T) {
			w := readyWorld(t, 35, 4, 2)
			w.blockKeepers()
			id := w.submit(simSpec(gpus, 8))
			lanes := w.core.gangs.Get(id).Members()
			w.refuseConfig(id, 0)
			if gpus == 16 { // the second report arrives while the gang is already stopping
				w.send(msg.LaneJobChanged{Job: msg.LaneJob{Lane: lanes[1].Lane, Allocation: "alloc", Ended: true, Failed: true, Invalid: true, Message: "Failed Validation"}})
			}
			w.until(2, "second attempt", func() bool { return w.core.gangs.Get(id).Attempt() == 2 })
			w.refuseConfig(id, 0)
			w.until(2, "end", func() bool { return w.state(id).Terminal() })
			rec := w.core.gangs.Get(id).Record()
			if rec.State != gang.Failed || rec.Attempt != 2 || rec.Failures != 1 || !mentions(rec.Why, "ddim", "config", "client-") {
				t.Errorf("the gang is %s in attempt %d, failures %d, why %q", rec.State, rec.Attempt, rec.Failures, rec.Why)
			}
		})
	}
}

// If no node has the program, the gang fails early, because each retry could preempt other gangs.
func TestMissingProgram_FailsGangAfterTwoNodes(t *testing.T) { testMissingProgram(t, 4) }

func TestMissingProgram_FailsGangOnTheOnlyNode(t *testing.T) { testMissingProgram(t, 1) }

func testMissingProgram(t *testing.T, nodes int) {
	w := readyWorld(t, 36, nodes, 2)
	w.blockKeepers()
	id := w.submit(simSpec(8, 8))
	reportMissingProgram := func() {
		l := w.core.lanes.Get(w.core.gangs.Get(id).Members()[0].Lane)
		k := msg.Keeper{Lane: l.ID(), Allocation: "alloc"}
		w.send(msg.KeeperAdmit{Keeper: k})
		w.send(msg.KeeperClosed{Keeper: k, Reason: "start rank 0: no such file", NoProgram: true})
	}
	reportMissingProgram()
	w.until(2, "second attempt", func() bool { return w.core.gangs.Get(id).Attempt() == 2 })
	reportMissingProgram()
	w.until(2, "end", func() bool { return w.state(id).Terminal() })
	if rec := w.core.gangs.Get(id).Record(); rec.State != gang.Failed || rec.Attempt != 2 || !mentions(rec.Why, "ddim", "start rank 0: no such file") {
		t.Errorf("the gang is %s in attempt %d, why %q", rec.State, rec.Attempt, rec.Why)
	}
}

// A template's own timeout overrides the agent's, also after a failover.
func TestReadyTimeout_TemplateOverridesAgent(t *testing.T) {
	for _, c := range []struct {
		own, want time.Duration
		advice    string
	}{
		{0, 20 * time.Second, "start.ready_timeout"},
		{2 * time.Minute, 2 * time.Minute, "template ddim"},
		{5 * time.Second, 5 * time.Second, "template ddim"},
	} {
		t.Run(c.want.String(), func(t *testing.T) {
			w := readyWorld(t, 36, 2, 2)
			w.blockKeepers()
			spec := simSpec(8, 8)
			spec.ReadyTimeout = c.own
			id := w.submit(spec)
			for _, when := range []string{"at first", "after a restart"} {
				startTime := w.now
				if when == "after a restart" {
					w.restart(2)
				}
				l := w.core.gangs.Get(id).Lanes()[0]
				w.core.Step(w.now, msg.LaneJobChanged{Job: msg.LaneJob{Job: l.Job(), Lane: l.ID(), Allocation: "a", Message: "Task started"}})
				w.now = startTime.Add(c.want - time.Second)
				w.core.Step(w.now, msg.Tick{})
				if w.state(id) != gang.Launching {
					t.Fatalf("%s, the gang is %s a second before its ready timeout, want launching", when, w.state(id))
				}
			}
			w.now = w.now.Add(2 * time.Second)
			w.core.Step(w.now, msg.Tick{})
			rec := w.core.gangs.Get(id).Record()
			if rec.Failures != 1 || !mentions(rec.Why, c.want.String(), "member 0", "ready_timeout", c.advice) {
				t.Errorf("failures %d, why %q", rec.Failures, rec.Why)
			}
		})
	}
}

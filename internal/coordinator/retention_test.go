package coordinator

import (
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

// twoFinishedWorld returns a world in which Consul keeps only two finished gangs.
func twoFinishedWorld(t *testing.T, seed uint64) *world {
	w := newWorld(t, seed, 2, 2)
	w.maxFinished = 2
	w.restart(2)
	w.until(2, "the leader schedules", func() bool { return w.core.step.Deciding() })
	return w
}

func (w *world) runToSuccess(n int) []gang.ID {
	var ids []gang.ID
	for range n {
		id := w.submit(simSpec(8, 8))
		w.until(2, "success", func() bool { return w.ended[id] == gang.Succeeded })
		ids = append(ids, id)
	}
	return ids
}

func (w *world) gangRecordCount() (n int) {
	for key := range w.kv {
		if strings.HasPrefix(key, "gangs/") {
			n++
		}
	}
	return n
}

func TestRetention_ArchivesOldGangs(t *testing.T) {
	w := twoFinishedWorld(t, 800)
	first := w.runToSuccess(1)[0]
	want := w.statusOf(w.core.gangs.Get(first), true)
	w.runToSuccess(2)
	w.until(2, "the gang is deleted from Consul", func() bool { return w.core.gangs.Get(first) == nil })
	got := w.archived[first]
	// Ignore the fields that changed when its lane closed.
	want.Lanes = nil
	want.GPUMillis = 0
	got.Lanes = nil
	got.GPUMillis = 0
	if !reflect.DeepEqual(got, want) {
		t.Errorf("the archived status is\n%+v, want\n%+v", got, want)
	}
	if n := w.gangRecordCount(); n != 2 || w.kv[gang.SpecKey(first)] != nil {
		t.Errorf("Consul has %d gangs", n)
	}
}

// A gang that is archived but still in Consul when gangd crashes is archived again.
func TestRetention_CrashBetweenArchiveAndDelete(t *testing.T) {
	w := twoFinishedWorld(t, 801)
	first := w.runToSuccess(3)[0]
	w.until(2, "the gang is archived", func() bool { return len(w.archived) == 1 })
	if w.kv[gang.RecordKey(first)] == nil {
		t.Fatal("the gang was deleted from Consul before the archive confirmed it")
	}
	w.restart(2)
	w.until(2, "the gang is deleted from Consul", func() bool { return w.kv[gang.RecordKey(first)] == nil })
	if len(w.archived) != 1 || w.gangRecordCount() != 2 {
		t.Errorf("%d gangs are archived and %d are in Consul, want 1 and 2", len(w.archived), w.gangRecordCount())
	}
}

// A leader whose clock is months ahead would consider everything expired.
func TestRetention_WrongClockDeletesNothing(t *testing.T) {
	for ahead, want := range map[time.Duration]bool{0: true, -time.Minute: true, -91 * 24 * time.Hour: false} {
		c := NewCore(Config{Rules: worldRules, Retention: 90 * 24 * time.Hour})
		c.Step(simStart, msg.Restored{})
		for _, gpu := range []string{"a", "b", "c"} {
			c.Step(simStart, msg.DriverUp{UUIDs: []string{gpu}, ClockAhead: ahead})
		}
		removes := !c.View().EndedGangs().ClockWrong
		if removes != want {
			t.Errorf("with the nodes' clocks ahead by %s, expired data may be deleted = %t, want the opposite", ahead, removes)
		}
	}
}

func TestArchiveOutage_KeepsGangsInConsul(t *testing.T) {
	w := twoFinishedWorld(t, 802)
	w.storeDown = true
	w.runToSuccess(4)
	w.until(2, "both archive writes have failed", func() bool { return w.counts["msg.GangArchived"] == 2 })
	if n := w.gangRecordCount(); n != 4 || len(w.archived) != 0 {
		t.Errorf("Consul has %d gangs and the archive %d, want 4 and 0", n, len(w.archived))
	}
	w.storeDown = false
	w.until(2, "the gangs are archived", func() bool { return w.gangRecordCount() == 2 && len(w.archived) == 2 })
}

// coreWithEndedGangs returns a new leader's core that has restored count failed gangs with checkpoints, and the
// core's first actions.
func coreWithEndedGangs(count int) (*Core, []msg.Action) {
	now := time.Unix(1_800_000_000, 0)
	core := NewCore(Config{Rules: worldRules, MaxQueue: 1, MaxFinished: 10})
	in := msg.Restored{Specs: make(map[gang.ID]*gang.Spec)}
	for i := range count {
		id := gang.NewID("x", [5]byte{0, 0, byte(i >> 16), byte(i >> 8), byte(i)})
		in.Gangs = append(in.Gangs, &gang.Record{ID: id, State: gang.Failed, Seq: uint64(i + 1), Template: "ddim", GPUs: 1, Times: gang.Times{Ended: int64(i + 1)}})
		in.Gangs[i].HasCheckpointData = true
		in.Gangs[i].Saved = []gang.Saved{{Attempt: 1, Step: 1}}
		in.Specs[id] = &gang.Spec{Checkpoint: new(gang.Checkpoint)}
	}
	core.Step(now, in)
	core.Step(now, msg.NodesListed{})
	core.Step(now.Add(nodeReportTimeout), msg.Tick{}) // it starts making decisions
	return core, core.Step(now.Add(nodeReportTimeout), msg.Tick{}).Actions
}

func wantFullQueue(t *testing.T, core *Core) {
	t.Helper()
	if err := core.admission.checkLimits([]gang.Spec{simSpec(1, 1)}); !errors.Is(err, gang.ErrOverloaded) {
		t.Errorf("a submission gets %v", err)
	}
}

func TestArchiveOutage_RefusesNewGangsInsteadOfDroppingRecords(t *testing.T) {
	const count = 5 * maxArchiving
	core, actions := coreWithEndedGangs(count)
	if written, left := countOf[msg.ArchiveGang](actions), len(core.gangs.All()); written != maxArchiving || left != count {
		t.Errorf("%d gangs are being archived, and %d are left", written, left)
	}
	wantFullQueue(t, core)
}

func TestArchiveNow_RefusesAGangThatIsInUse(t *testing.T) {
	w := readyWorld(t, 804, 2, 2)
	first := w.runToSuccess(1)[0]
	dependent := w.submitAll(stageSpec("b", "", gang.Dependency{Gang: string(first)}))[0]
	for _, id := range []gang.ID{first, dependent} {
		if err := w.core.retention.ArchiveNow(id); !errors.Is(err, gang.ErrInUse) {
			t.Errorf("%s: %v", id, err)
		}
	}
	w.await(dependent, gang.Succeeded)
	w.send(msg.ArchiveRequest{ID: first, Reply: 900})
	w.until(2, "archiving", func() bool { return w.core.gangs.Get(first) == nil })
	if err := w.core.retention.ArchiveNow(first); err != nil || len(w.archived) != 1 {
		t.Errorf("%d gangs are archived, and a repeated request gets %v", len(w.archived), err)
	}
}

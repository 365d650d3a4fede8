package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/fleet/weights/cache"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/nomad/plugin"
)

const behindLauncher = `launcher = ["/usr/bin/env"]`

// parkingLab is a lab with a lane whose memory budget fits two of the models a, b and c.
type parkingLab struct {
	*lab
	task  plugin.TaskConfig
	cache *cache.Cache
	runAs string
	pins  map[string][]*linkpb.Pin
}

func newParkingLab(t *testing.T, config string) *parkingLab {
	l := &parkingLab{lab: newLab(t), pins: make(map[string][]*linkpb.Pin)}
	var err error
	l.cache, err = cache.Open(l.weightsDir, 0)
	l.must(err)
	t.Cleanup(func() { l.cache.Close() })
	for _, model := range []string{"a", "b", "c"} {
		l.pins[model] = []*linkpb.Pin{{Kind: string(gang.PinModel), Digest: l.publish("model", "weights of "+model)}}
	}
	l.task = l.lab.task("parking", config)
	if strings.Contains(config, runAsTenant) {
		l.runAs = userSpec(acmeID)
	}
	return l
}

// publish adds a version with one file to the cache, and returns its digest.
func (l *parkingLab) publish(name, content string) string {
	h := weights.NewHasher()
	h.Write([]byte(content))
	manifest, digest := (&weights.Manifest{Format: weights.Format, Files: []weights.File{h.File(name)}}).Encode()
	d, err := l.cache.Begin(l.t.Context(), manifest, nil)
	l.must(err)
	defer d.Close()
	for piece := range d.Missing() {
		l.must(d.Store(l.t.Context(), piece, strings.NewReader(content[piece.Offset:][:piece.Bytes])))
	}
	l.must(d.Publish())
	return digest
}

func (l *parkingLab) runOf(model string) *linkpb.Run {
	run := l.tenantRun(l.runAs)
	run.Gang = "gang-" + model
	run.Model = model
	run.Pins = l.pins[model]
	run.ParkBytes = 2 * parkedBytes
	return run
}

func (l *parkingLab) open() {
	l.t.Helper()
	l.openFor(l.task, l.runOf("a"))
	l.awaitReady("a")
}

func (l *parkingLab) awaitReady(model string) *linkpb.LaneReady {
	l.t.Helper()
	r := l.awaitReport("the Ready report for model "+model, func(r *linkpb.KeeperReport) bool { return isReady(r) || isClosed(r) })
	if r.GetReady().GetModel() != model || r.GetReady().GetModelDigest() != "weights of "+model {
		l.t.Fatalf("got %v, want model %s; the switch failed with %v", r, model, l.findReport(isSwitchFailed))
	}
	return r.GetReady()
}

func isSwitchFailed(r *linkpb.KeeperReport) bool { return r.GetSwitchFailed() != nil }

func (l *parkingLab) clearReports() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.reports = nil
}

func (l *parkingLab) orderSwitch(model string) {
	l.clearReports()
	l.order(&linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Switch{Switch: &linkpb.Switch{Run: l.runOf(model)}}})
}

func (l *parkingLab) switchTo(model string) *linkpb.LaneReady {
	l.t.Helper()
	l.orderSwitch(model)
	return l.awaitReady(model)
}

// awaitParked waits for a report of exactly these models, each with its measured size.
func (l *parkingLab) awaitParked(want string) {
	l.t.Helper()
	l.awaitReport(fmt.Sprintf("a Parking report with the models %q", want), func(r *linkpb.KeeperReport) bool {
		var got string
		for _, m := range r.GetParking().GetModels() {
			got += m.Model
			if m.Loading || m.Bytes != parkedBytes {
				return false
			}
		}
		return got == want && r.GetParking().GetActiveBytes() == parkedBytes
	})
}

func (l *parkingLab) versionDir(model string) string {
	return filepath.Join(cache.VersionsDir(l.weightsDir), l.pins[model][0].Digest)
}

func (l *parkingLab) isLeased(model string) bool {
	dir, err := os.Open(l.versionDir(model))
	l.must(err)
	defer dir.Close()
	return syscall.Flock(int(dir.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) != nil
}

func (l *parkingLab) sharedMemoryDirs() []string {
	dirs, _ := filepath.Glob("/dev/shm/gangd-" + l.dir(l.task.ID).Name() + "-*")
	return dirs
}

func TestParking_SwitchesAndEvicts(t *testing.T) {
	for name, config := range map[string]string{"plain": "", "launcher": behindLauncher, "tenant": runAsTenant} {
		t.Run(name, func(t *testing.T) {
			l := newParkingLab(t, config)
			l.open()
			l.awaitOutput(l.task.ID, "opened for a", 2)
			if loaded, woken := l.switchTo("b"), l.switchTo("a"); loaded.LoadMillis == 0 || woken.WakeMillis == 0 {
				t.Errorf("after a load: %v; after a wake: %v", loaded, woken)
			}
			l.switchTo("b")
			l.order(&linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Preload{Preload: &linkpb.Preload{Evict: []string{"a"}, Model: "c", Pins: l.pins["c"]}}})
			l.awaitParked("c")
			if l.isLeased("a") || !l.isLeased("b") || !l.isLeased("c") {
				t.Errorf("leases: a %t, b %t, c %t", l.isLeased("a"), l.isLeased("b"), l.isLeased("c"))
			}
			want := "shared-2 shared-3 700 weights of b"
			if config == runAsTenant {
				want = "model-2 model-3 " + want
			}
			script := `cd $GANGD_PARKING_DIR; ls -d model-1 model-2 model-3 shared-1 shared-2 shared-3 2>/dev/null; stat -c %a shared-2; cat $GANGD_MODEL_DIR/model`
			if got := strings.Join(strings.Fields(l.execInLane(l.task, script)), " "); got != want {
				t.Errorf("the lane sees %q, want %q", got, want)
			}
			l.order(&linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Close{Close: &linkpb.Close{}}})
			l.wait(l.task.ID)
			if left, kept := l.sharedMemoryDirs(), regularFiles(filepath.Join(l.versionDir("a"), "data")); len(left) > 0 || len(kept) != 1 {
				t.Errorf("shared memory is left in %v, and the evicted model has the files %v", left, kept)
			}
		})
	}
}

func TestParking_KilledKeeperLeavesNoMemory(t *testing.T) {
	l := newParkingLab(t, behindLauncher)
	l.open()
	if files := regularFiles(l.sharedMemoryDirs()...); len(l.sharedMemoryDirs()) != 1 || len(files) != 1 {
		t.Fatalf("/dev/shm has %v", l.sharedMemoryDirs())
	}
	requireUnreadable(t, globexID, globexID, regularFiles(l.sharedMemoryDirs()...))
	k, err := l.dir(l.task.ID).Keeper()
	l.must(err)
	l.must(k.Signal(syscall.SIGKILL))
	l.wait(l.task.ID)
	if left := l.sharedMemoryDirs(); len(left) > 0 {
		t.Errorf("shared memory remains after the keeper was killed: %v", left)
	}
}

func TestParking_DamagedVersion(t *testing.T) {
	l := newParkingLab(t, "")
	l.open()
	l.switchTo("b")
	l.clearReports()
	damage := func(model string) {
		l.must(os.WriteFile(filepath.Join(l.versionDir(model), "data/model"), []byte("damaged"), 0))
		l.must(l.cache.Verify(t.Context(), l.pins[model][0].Digest))
	}
	damage("a")
	l.awaitParked("")
	l.orderSwitch("a")
	l.awaitReady("b")
	if failed := l.findReport(isSwitchFailed).GetSwitchFailed(); failed.GetClass() != weights.ErrorClass || failed.GetClosing() {
		t.Errorf("the switch failed with %v", failed)
	}
	damage("b")
	l.awaitReport("the Closed report", isClosed)
}

func TestParking_EvictsNearTheMemoryLimit(t *testing.T) {
	l := newParkingLab(t, "")
	l.task.Resources.MemoryMiB = 512
	l.open()
	l.switchTo("b")
	l.awaitParked("a")
	k, err := l.dir(l.task.ID).Keeper()
	l.must(err)
	used, err := k.Group.UnreclaimableBytes()
	if err != nil || used < 2*parkedBytes {
		t.Fatalf("the lane's cgroup is charged %d bytes: %v", used, err)
	}
	run := l.runOf("b")
	run.Params = fmt.Appendf(nil, `{"mib":%d}`, 512-24-used>>20) // leaves only half of the lane's memory reserve free
	l.clearReports()
	l.order(&linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Run{Run: run}})
	l.awaitParked("")
	eventually(t, "the memory is freed", func() bool { return !l.isLeased("a") })
	if state := l.state(l.task.ID); state != "busy" || k.Group.OOMKills() > 0 {
		t.Errorf("the lane is %s after %d OOM kills", state, k.Group.OOMKills())
	}
}

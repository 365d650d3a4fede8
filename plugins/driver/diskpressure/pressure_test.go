package diskpressure

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/plugins/driver/allocdir"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/process"
	"github.com/gangd/gangd/plugins/driver/spool"
)

const (
	mib = 1 << 20
	gib = 1 << 30
)

func TestFindOffender_BlamesTheRightLane(t *testing.T) {
	const defaultReservation = 300 * mib
	newConsumer := func(name string, used, reserved, freeAtStart int64) *consumer {
		return &consumer{name, lane.Disk{ReservedBytes: reserved, FreeAtStart: allocdir.Space{Bytes: freeAtStart}}, allocdir.Space{Bytes: used}}
	}
	for name, c := range map[string]struct {
		consumers []*consumer
		want      string
		offends   bool
	}{
		"one lane filled the disk":                             {[]*consumer{newConsumer("a", 3*gib, defaultReservation, 900*gib), newConsumer("b", 890*gib, defaultReservation, 900*gib)}, "b", true},
		"many lanes filled the disk":                           {[]*consumer{newConsumer("a", 290*gib, defaultReservation, 900*gib), newConsumer("b", 310*gib, defaultReservation, 900*gib), newConsumer("c", 299*gib, defaultReservation, 900*gib)}, "b", true},
		"disk was mostly full before the lane started":         {[]*consumer{newConsumer("a", 39*gib, defaultReservation, 40*gib)}, "a", true},
		"only use beyond the reservation counts":               {[]*consumer{newConsumer("a", 500*gib, 450*gib, 900*gib), newConsumer("b", 399*gib, defaultReservation, 900*gib)}, "b", true},
		"files outside the lanes filled the disk":              {[]*consumer{newConsumer("a", 200*gib, defaultReservation, 900*gib)}, "a", false},
		"older lanes use the remaining space":                  {[]*consumer{newConsumer("a", 90*gib, defaultReservation, 900*gib), newConsumer("b", 90*gib, defaultReservation, 900*gib), newConsumer("c", 200*gib, defaultReservation, 720*gib)}, "c", false},
		"a small lane used the last free space":                {[]*consumer{newConsumer("a", 1500*mib, defaultReservation, 2600*mib)}, "a", false},
		"the largest lane is within its reservation":           {[]*consumer{newConsumer("a", 890*gib, 900*gib, 900*gib), newConsumer("b", 9*gib, defaultReservation, 900*gib)}, "a", false},
		"the reservation exceeds the disk":                     {[]*consumer{newConsumer("a", 899*gib, 5000*gib, 900*gib)}, "a", true},
		"an older agent opened the lane without a reservation": {[]*consumer{newConsumer("a", 899*gib, 0, 900*gib)}, "a", false},
		"partial output is being uploaded":                     {[]*consumer{newConsumer("", 460*gib, 0, 0), newConsumer("a", 439*gib, defaultReservation, 500*gib)}, "", false},
	} {
		if u, offends := (level{total: 1000 * gib, free: gib, minimum: 2 * gib}).findOffender(c.consumers); u.lane != c.want || offends != c.offends {
			t.Errorf("%s: got %q, offends = %t", name, u.lane, offends)
		}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// node is a test node with a small private file system.
type node struct {
	t        *testing.T
	volume   Volume
	stateDir string
}

func newNode(t *testing.T, options string) node {
	n := node{t, Volume{Dir: t.TempDir()}, t.TempDir()}
	must(t, unix.Mount("tmpfs", n.volume.Dir, "tmpfs", 0, options))
	t.Cleanup(func() { must(t, unix.Unmount(n.volume.Dir, unix.MNT_DETACH)) })
	return n
}

// addLane adds a lane that reserves 1 MiB.
func (n node) addLane(name string) lane.Dir {
	dir := lane.DirOf(n.stateDir, name)
	alloc := filepath.Join(n.volume.Dir, name)
	must(n.t, errors.Join(os.Mkdir(string(dir), 0o700), os.Mkdir(alloc, 0o700)))
	must(n.t, dir.Prepare(lane.Config{Lane: name, AllocDir: allocdir.Dir(alloc), Disk: lane.Disk{ReservedBytes: mib, FreeAtStart: n.volume.Free()}}))
	return dir
}

func (n node) path(name string) string { return filepath.Join(n.volume.Dir, name) }

func (n node) write(name string, size int) {
	must(n.t, os.WriteFile(n.path(name), make([]byte, size), 0o600))
}

func TestVolume_DefaultMinimum(t *testing.T) {
	for options, want := range map[string]int64{"size=200m": 20 * mib, "size=4t": 2 * gib, "size=0": 0} {
		if v := newNode(t, options).volume; v.levels()[0].minimum != want || v.Low() {
			t.Errorf("%s: levels are %+v", options, v.levels())
		}
	}
}

func TestVolume_ConfiguredMinimum(t *testing.T) {
	n := newNode(t, "size=20m")
	n.volume.MinFreeMiB = new(int64(21))
	if !n.volume.Low() {
		t.Error("Low() = false with 20 MiB free and a minimum of 21 MiB")
	}
	n.write("file", 20*mib)
	n.volume.MinFreeMiB = new(int64(0))
	if n.volume.Low() || n.volume.Reserve() != 0 {
		t.Error("0 did not disable the check")
	}
}

func TestExamine_CountsWhatALaneOccupies(t *testing.T) {
	n := newNode(t, "size=20m")
	self, err := process.Find(os.Getpid())
	must(t, errors.Join(err, n.addLane("hog").SetKeeper(lane.Keeper{Ref: self})))
	n.addLane("other")
	n.write("hog/file", 9*mib)
	if p := n.volume.MeasurePressure(t.Context(), n.stateDir); p != nil {
		t.Fatalf("pressure with half of the disk free: %v", p)
	}
	n.write("hog/deleted", 8*mib)
	open, err := os.Open(n.path("hog/deleted"))
	must(t, err)
	defer open.Close()
	n.write("other/file", 2*mib)
	n.write("other/sparse", 0)
	must(t, errors.Join(
		os.Remove(open.Name()), os.Link(n.path("hog/file"), n.path("hog/link")), os.Truncate(n.path("other/sparse"), gib),
		os.Symlink(n.path("hog"), n.path("other/symlink")), os.Mkdir(n.path("other/mount"), 0o700),
		unix.Mount(n.path("hog"), n.path("other/mount"), "", unix.MS_BIND, ""),
	))
	p := n.volume.MeasurePressure(t.Context(), n.stateDir)
	if p.GetLane() != "hog" || !p.GetOffender() || !strings.HasPrefix(p.GetUse(), "17.0 MiB") || !strings.Contains(p.GetProblem(), "1.0 MiB of 20.0 MiB") {
		t.Errorf("got pressure %v, want the lane hog as the offender", p)
	}
	if got := allocdir.Measure(t.Context(), n.path("other"), nil); got.Bytes != 2*mib {
		t.Errorf("the other lane uses %+v", got)
	}
}

func TestExamine_FailedUploadsDoNotExcuseALane(t *testing.T) {
	for entry, failed := range map[string]bool{"spool/run": false, "spool/run.deferred": true} {
		n := newNode(t, "size=20m")
		must(t, errors.Join(os.MkdirAll(n.path(entry), 0o700), os.Symlink(n.path("spool"), spool.Dir(n.stateDir))))
		n.write(entry+"/file", 11*mib)
		n.addLane("hog")
		n.write("hog/file", 8*mib)
		p := n.volume.MeasurePressure(t.Context(), n.stateDir)
		if p.GetOffender() != failed || strings.Contains(p.GetProblem(), "hold 11.0 MiB") != failed {
			t.Errorf("%s: got %v", entry, p)
		}
	}
}

func TestExamine_Inodes(t *testing.T) {
	n := newNode(t, "size=20m,nr_inodes=200")
	n.addLane("hog")
	n.addLane("other")
	n.write("other/file", 10*mib)
	for i := range 190 {
		n.write(fmt.Sprint("hog/", i), 0)
	}
	if p := n.volume.MeasurePressure(t.Context(), n.stateDir); p.GetLane() != "hog" || !p.GetOffender() || p.GetUse() != "190 inodes" {
		t.Errorf("got pressure %v, want the lane hog as the offender", p)
	}
}

func TestMonitor_TracksPressureOverTime(t *testing.T) {
	n := newNode(t, "size=40m") // pressure starts below 4 MiB of free space, and ends at 5 MiB
	var m Monitor
	now := time.Now()
	sampleAfter := func(d time.Duration) *linkpb.DiskPressure {
		now = now.Add(d)
		m.sample(t.Context(), now, n.volume, n.stateDir, func() { os.Remove(n.path("cache")) }, m.report.Store)
		return m.Report()
	}
	n.addLane("a")
	n.write("a/file", 20*mib)
	n.addLane("b")
	n.write("cache", 18*mib)
	if p := sampleAfter(0); p != nil {
		t.Fatalf("got pressure %v although the cache could be reclaimed", p)
	}
	n.write("b/file", 17*mib)
	if p := sampleAfter(time.Second); p.GetLane() != "a" || !p.GetOffender() {
		t.Fatalf("on a full disk: %v", p)
	}
	must(t, os.Rename(n.path("a/file"), n.path("being freed")))
	n.write("b/file", 19*mib+mib/2)
	if p := sampleAfter(time.Second); p.GetLane() != "b" || p.GetOffender() {
		t.Fatalf("while the first offender's space is being freed: %v", p)
	}
	if p := sampleAfter(settleTime); p.GetLane() != "b" || !p.GetOffender() {
		t.Fatalf("after the space was not freed in time: %v", p)
	}
	n.write("b/file", 15*mib+mib/2)
	if p := sampleAfter(time.Hour); p == nil || p.GetOffender() {
		t.Fatalf("just above the minimum: %v", p)
	}
	n.write("b/file", 0)
	if sampleAfter(time.Second) == nil || sampleAfter(settleTime) != nil {
		t.Fatalf("the pressure did not end after %v: %v", settleTime, m.Report())
	}
}

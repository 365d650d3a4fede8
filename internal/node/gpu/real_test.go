package gpu

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/NVIDIA/go-nvml/pkg/nvml"
	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/gpu/nvmltest"
)

const testTimeout = 20 * time.Second

func openReal(t *testing.T) *Library {
	t.Helper()
	l, err := Open(Config{NVML: NVMLReal})
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func TestLibrary_ReadsRealNVML(t *testing.T) {
	nvmltest.Run(t, func(d *nvmltest.Driver) {
		l := openReal(t)
		gpus := listGPUs(t, l)
		uuid := nvmltest.UUID(5)
		want := GPU{
			UUID: uuid, Index: 5, Minor: 7, Model: "H100-80GB", Name: "NVIDIA H100 80GB HBM3", MemoryMiB: 81559,
			NUMANode: 1, NVLinks: 18, PCIBusID: "0000:6a:00.0", CUDACapability: "9.0",
		}
		if len(gpus) != 8 || gpus[5] != want {
			t.Errorf("got %+v, want %+v among 8", gpus, want)
		}
		if p := l.Probe(uuid); p != (Probe{NVLinks: 18}) {
			t.Errorf("probe = %+v, want 18 NVLinks and no fault", p)
		}
		d.Set("processes", "5 c 30 500", "5 g 30 500", "5 g 10 4", "5 m 20 70", "5 c 40 1", "4 c 50 9")
		wantProcesses := []Process{{PID: 10, MemoryMiB: 4, GraphicsOnly: true}, {PID: 20, MemoryMiB: 70}, {PID: 30, MemoryMiB: 500}, {PID: 40, MemoryMiB: 1}}
		if u, err := l.Usage(uuid); err != nil || !slices.Equal(u.Processes, wantProcesses) {
			t.Errorf("usage: %+v, %v", u, err)
		}
		wantMeasured := Measurement{TotalMiB: 81559, UsedMiB: 9, Celsius: 31, Watts: 72, LimitWatts: 700, CorrectedErrors: 3, NVLinks: 18}
		if m, err := l.Measure(nvmltest.UUID(4)); err != nil || !reflect.DeepEqual(m, wantMeasured) {
			t.Errorf("measurement: %+v, %v", m, err)
		}
		if _, err := l.Usage("GPU-none"); !errors.Is(err, nvml.ERROR_NOT_FOUND) {
			t.Errorf("Usage of an unknown GPU = %v, want ERROR_NOT_FOUND", err)
		}
		if err := l.Close(); err != nil {
			t.Error(err)
		}
	})
}

// A keeper may open NVML after a GPU was lost, so it has no cached handles and must look up the other GPUs.
func TestLibrary_FindsGPUsBesideALostOne(t *testing.T) {
	nvmltest.Run(t, func(d *nvmltest.Driver) {
		d.Set("lost.3")
		l := openReal(t)
		for index := range 8 {
			if _, err := l.Usage(nvmltest.UUID(index)); errors.Is(err, nvml.ERROR_GPU_IS_LOST) != (index == 3) || index != 3 && err != nil {
				t.Errorf("Usage of GPU %d = %v, want an error only for the lost GPU 3", index, err)
			}
		}
	})
}

func TestUsage_Holders(t *testing.T) {
	nvmltest.Run(t, func(d *nvmltest.Driver) {
		for name, c := range map[string]struct {
			processes    []string
			orphaned     string
			grace        bool
			holders      int
			wantOrphaned uint64
		}{
			"idle":                    {orphaned: "600"},
			"display server":          {processes: []string{"0 g 1 4", "0 g 2 300"}},
			"renderer":                {processes: []string{"0 g 1 4", "0 g 2 3000"}, holders: 2},
			"shell beside Xorg":       {processes: []string{"0 g 1 4", "0 c 2 30"}, holders: 1},
			"leak beside Xorg":        {processes: []string{"0 g 1 4"}, orphaned: "9000", wantOrphaned: 9000},
			"page cache on Grace":     {orphaned: "9000", grace: true},
			"a real process on Grace": {processes: []string{"0 c 2 30"}, grace: true, holders: 1},
		} {
			d.Set("processes", c.processes...)
			d.Set("orphaned", c.orphaned)
			d.Unset("grace")
			if c.grace {
				d.Set("grace")
			}
			u, err := openReal(t).Usage(nvmltest.UUID(0))
			if err != nil || len(u.Holders()) != c.holders || u.OrphanedMiB() != c.wantOrphaned {
				t.Errorf("%s: holders %v and %d MiB orphaned, %v", name, u.Holders(), u.OrphanedMiB(), err)
			}
		}
	})
}

func TestMonitor_LostGPUFailsAlone(t *testing.T) {
	nvmltest.Run(t, func(d *nvmltest.Driver) {
		var got inventories
		policy := DefaultPolicy()
		policy.Retry = 10 * time.Millisecond
		policy.RetryMax = 10 * time.Millisecond
		m, err := NewMonitor(MonitorConfig{Library: openReal(t), Policy: policy, Changed: got.add, Log: hclog.NewNullLogger()})
		if err != nil {
			t.Fatal(err)
		}
		runMonitor(t, m)
		got.awaitUnhealthy(t, testTimeout)
		d.Set("lost.3")
		got.awaitUnhealthy(t, testTimeout, 3)
		if !got.newest().GPUs[3].Failed {
			t.Error("the lost GPU is not marked as failed")
		}
		d.Unset("lost.3") // the GPU gets a new handle when it returns
		got.awaitUnhealthy(t, testTimeout)
		if got.count() != 3 {
			t.Errorf("other GPUs were affected: %+v", got.all)
		}
	})
}

func TestMonitor_TimeoutDoesNotFailRunningGangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFakeSource()
		stall := make(chan struct{})
		for _, g := range fourGPUs() {
			s.hang[g.UUID] = stall
		}
		got := startFakeMonitor(t, s, DefaultPolicy())
		time.Sleep(3 * probeTimeout)
		got.awaitUnhealthy(t, time.Second, 0, 1, 2, 3)
		s.events <- Event{UUID: "GPU-2", XID: 119}
		synctest.Wait()
		for i, status := range got.newest().GPUs {
			if status.Failed != (i == 2) {
				t.Errorf("status = %+v, want only the GPU with an XID to fail", status)
			}
		}
		s.set("GPU-2", Probe{Action: ActionReset})
		close(stall)
		got.awaitUnhealthy(t, time.Minute, 2)
	})
}

// simulatedWaits is a gpuSource that probes through the real library, but takes events from a fake. A synctest clock
// would stand still while the real library waits for an event.
type simulatedWaits struct {
	*Library
	*fakeSource
}

func (s simulatedWaits) Probe(uuid string) Probe              { return s.Library.Probe(uuid) }
func (s simulatedWaits) watch(gpus []GPU) (eventWatch, error) { return s.fakeSource.watch(gpus) }

// The device plugin's BenchmarkIdleNVMLCalls measures the same rate in real time.
func TestMonitor_IdleCallRate(t *testing.T) { testIdleCallRate(t, false) }

func TestMonitor_IdleCallRateOnGrace(t *testing.T) { testIdleCallRate(t, true) }

func testIdleCallRate(t *testing.T, grace bool) {
	nvmltest.Run(t, func(d *nvmltest.Driver) {
		if grace {
			d.Set("grace")
		}
		for gpu, lines := 0, []string{}; gpu < 8; gpu++ { // a display server and a warm lane
			lines = append(lines, fmt.Sprintf("%d g 1 4", gpu), fmt.Sprintf("%d c 2 30000", gpu))
			d.Set("processes", lines...)
		}
		synctest.Test(t, func(t *testing.T) {
			l := openReal(t)
			own := func(int, string) (Origin, string) { return OriginNomad, "" }
			m, err := NewMonitor(MonitorConfig{Library: l, Inspect: own, Changed: func(Inventory) {}, Log: hclog.NewNullLogger()})
			if err != nil {
				t.Fatal(err)
			}
			m.source = simulatedWaits{l, newFakeSource()}
			runMonitor(t, m)
			time.Sleep(time.Second)
			before := d.Calls()
			var uuids []string
			for index := range 8 {
				uuids = append(uuids, nvmltest.UUID(index))
			}
			sampler := NewSampler(l, uuids)
			for range time.Minute / gang.SampleInterval { // the driver plugin's calls
				sampler.Read()
			}
			if rate := float64(d.Calls()-before) / time.Minute.Seconds(); rate > 5 {
				t.Errorf("the sampler makes %.1f NVML calls a second, want at most 5", rate)
			}
			var meter Meter
			for range time.Minute / MeasureInterval {
				meter.Read(l, m.gpus)
				time.Sleep(MeasureInterval)
			}
			const budget = 42
			if rate := float64(d.Calls()-before)/time.Minute.Seconds() + 1/eventWait.Seconds(); rate > budget {
				t.Errorf("%.1f NVML calls a second, want at most %d", rate, budget)
			}
		})
	})
}

func TestForeignScanner_FollowsHolders(t *testing.T) {
	nvmltest.Run(t, func(d *nvmltest.Driver) {
		l := openReal(t)
		origins := map[int]Origin{1: OriginForeign, 2: OriginNomad, 3: OriginForeign}
		s := foreignScanner{library: l, gpu: listGPUs(t, l)[0], inspect: func(pid int, _ string) (Origin, string) { return origins[pid], "python" }}
		now := startTime
		checkScans := func(what string, certain bool, want ...string) {
			t.Helper()
			for i, text := range want {
				now = now.Add(scanInterval)
				use := s.scan(now)
				if !strings.Contains(use.Reason, text) || (text == "") != (use.Reason == "") || use.Certain != (certain && text != "") {
					t.Errorf("%s, scan %d: got %+v, want %q", what, i, use, text)
				}
			}
		}
		d.Set("processes", "0 g 1 4", "0 c 2 500")
		checkScans("a display server and a lane", false, "", "", "")
		delete(origins, 2)
		d.Set("processes", "0 g 1 4", "0 c 2 400")
		checkScans("the lane's process is exiting", false, "", "", "")
		d.Set("processes", "0 g 1 4", "0 c 3 400", "0 c 2 1")
		checkScans("a shell", true, "", "by PID 3 (python) with 400 MiB: stop")
		d.Set("processes", "0 g 1 4", "0 c 3 900")
		checkScans("the shell's memory grows", true, "400 MiB")
		now = now.Add(listInterval)
		checkScans("after listInterval", true, "900 MiB")
		d.Set("processes")
		checkScans("the shell has exited", false, "")
		d.Set("processes", "0 c 4 400")
		checkScans("a process of unknown origin", false, "", "PID 4")
		d.Set("processes")
		d.Set("orphaned", "5000")
		checkScans("a leak", false, "", "5000 MiB are in use, but NVML reports no process")
	})
}

func TestForeignScanner_SeesProcessesOnGrace(t *testing.T) {
	nvmltest.Run(t, func(d *nvmltest.Driver) {
		d.Set("grace")
		d.Set("orphaned", "9000")
		l := openReal(t)
		s := foreignScanner{library: l, gpu: listGPUs(t, l)[0], inspect: func(int, string) (Origin, string) { return OriginForeign, "" }}
		s.scan(startTime)
		d.Set("processes", "0 c 3 400")
		d.Set("orphaned", "8600") // the total is unchanged
		s.scan(startTime.Add(kernelListInterval))
		if use := s.scan(startTime.Add(kernelListInterval + scanInterval)); !strings.Contains(use.Reason, "PID 3") {
			t.Errorf("foreign use = %+v, want PID 3", use)
		}
	})
}

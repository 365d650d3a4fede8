package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/node/gpu"
	"github.com/gangd/gangd/internal/node/gpu/nvmltest"
	"github.com/gangd/gangd/internal/nomad/plugin"
	"github.com/gangd/gangd/internal/nomad/plugin/plugintest"
	"github.com/gangd/gangd/internal/nomad/plugin/proto/basepb"
	"github.com/gangd/gangd/internal/nomad/plugin/proto/devicepb"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/plugins/driver/lane"
)

func serveWithRealNVML(t *testing.T) *agent {
	t.Helper()
	a := &agent{t: t, gangd: &fakeReporter{}}
	a.Device = plugintest.ServeDevice(t, newPlugin(t.Context(), plugintest.Logger(t), func(context.Context, config, hclog.Logger) reporter { return a.gangd }))
	if _, err := a.Base.SetConfig(t.Context(), &basepb.SetConfigRequest{MsgpackConfig: plugintest.Config(t, configSchema(), `nvml = "real"`)}); err != nil {
		t.Fatal(err)
	}
	return a
}

func (r *fakeReporter) newest() []gpu.Status {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.inventories[len(r.inventories)-1].GPUs
}

// startIdleProcess starts a process that runs until the test ends, and returns its PID.
func startIdleProcess(t *testing.T, env ...string) int {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "sleep", "600")
	cmd.Env = append([]string{"A=b"}, env...)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // the process is killed, so Wait fails
	return cmd.Process.Pid
}

func TestPlugin_RealNVML(t *testing.T) {
	nvmltest.Run(t, func(d *nvmltest.Driver) {
		a := serveWithRealNVML(t)
		stream := a.fingerprint()
		if groups := nextFingerprint(t, stream); len(groups) != 8 || len(unhealthyDevices(groups)) > 0 {
			t.Fatalf("got groups %v, want 8 healthy ones", groups)
		}
		if summary, _ := readStats(t, a, nvmltest.UUID(2)); summary != "0 / 81559 MiB" {
			t.Errorf("memory summary = %s, want 0 / 81559 MiB", summary)
		}
		r, err := a.Device.Device.Reserve(t.Context(), &devicepb.ReserveRequest{DeviceIds: []string{nvmltest.UUID(2)}})
		if got := r.GetContainerRes().GetEnvs()[taskconfig.PCIVariable(nvmltest.UUID(2))]; err != nil || got != "0000:3a:00.0" {
			t.Errorf("PCI address for the driver: %q, %v", got, err)
		}
		d.Set("lost.3")
		if bad := unhealthyDevices(nextFingerprint(t, stream)); len(bad) != 1 || !strings.Contains(bad[nvmltest.UUID(3)], "GPU is lost") {
			t.Errorf("got unhealthy GPUs %v, want only the faulty one, with its reason", bad)
		}
	})
}

func TestPlugin_RealXID(t *testing.T) {
	nvmltest.Run(t, func(d *nvmltest.Driver) {
		stream := serveWithRealNVML(t).fingerprint()
		nextFingerprint(t, stream)
		d.XID(6, 119)
		if bad := unhealthyDevices(nextFingerprint(t, stream)); len(bad) != 1 || !strings.Contains(bad[nvmltest.UUID(6)], "XID 119") {
			t.Errorf("got unhealthy GPUs %v, want only the faulty one, with its reason", bad)
		}
	})
}

func TestPlugin_ReportsOnlyForeignProcesses(t *testing.T) {
	nvmltest.Run(t, func(d *nvmltest.Driver) {
		shell := startIdleProcess(t)
		rank := startIdleProcess(t, lane.EnvDir+"=/run/gangd/a")
		job := startIdleProcess(t, reservationVariable(nvmltest.UUID(2))+"=2")
		d.Set("processes", fmt.Sprintf("0 g %d 4", shell), fmt.Sprintf("1 c %d 900", rank), fmt.Sprintf("2 c %d 900", job), fmt.Sprintf("3 c %d 700", shell))
		a := serveWithRealNVML(t)
		nextFingerprint(t, a.fingerprint())
		eventually(t, "the shell is reported", func() bool { return a.gangd.newest()[3].Foreign.Reason != "" })
		for i, s := range linkGPUs(gpu.Inventory{GPUs: a.gangd.newest()}) {
			if named := strings.Contains(s.ForeignUse, fmt.Sprintf("PID %d (sleep) with 700 MiB", shell)); !s.Healthy || i == 3 && !named || i != 3 && s.ForeignUse != "" {
				t.Errorf("GPU %d: %v", i, s)
			}
		}
		d.Set("processes")
		eventually(t, "the shell is no longer reported", func() bool { return a.gangd.newest()[3].Foreign == gpu.ForeignUse{} })
	})
}

// BenchmarkIdleNVMLCalls counts the plugin's calls for a minute while Nomad asks for statistics
// every second, and then times how soon it reports an XID and a lost GPU. Use -benchtime=1x.
func BenchmarkIdleNVMLCalls(b *testing.B) {
	nvmltest.RunBenchmark(b, func(d *nvmltest.Driver) {
		gangd := &fakeReporter{}
		p := newPlugin(b.Context(), hclog.NewNullLogger(), func(context.Context, config, hclog.Logger) reporter { return gangd })
		p.config = &config{NVML: gpu.NVMLReal, Grouping: groupingGPU}
		go func() { _ = p.Stats(b.Context(), time.Second, func([]plugin.DeviceGroupStats) {}) }() // returns when the benchmark ends
		time.Sleep(time.Second)
		before := d.Calls()
		time.Sleep(time.Minute)
		b.ReportMetric(float64(d.Calls()-before)/60, "calls/s")
		for index, fault := range []func(){func() { d.XID(0, 119) }, func() { d.Set("lost.1") }} {
			began := time.Now()
			for fault(); !slices.Contains(gangd.unhealthyIndexes(), index); time.Sleep(time.Millisecond) {
				if time.Since(began) > time.Minute {
					b.Fatal("the fault is not reported")
				}
			}
			b.ReportMetric(float64(time.Since(began).Milliseconds()), []string{"xid-ms", "lost-ms"}[index])
		}
	})
}

func TestInspector_Origins(t *testing.T) {
	const uuid = "GPU-a"
	proc := t.TempDir()
	add := func(pid string, parent int, namespace, command string, env ...string) {
		dir := proc + "/" + pid
		err := os.MkdirAll(dir+"/ns", 0o700)
		for name, content := range map[string]string{
			"comm": "python\n", "cmdline": command + "\x00x\x00", "environ": strings.Join(env, "\x00"), "status": fmt.Sprintf("Name:\tx\nPPid:\t%d\nUid:\t0\n", parent),
		} {
			err = errors.Join(err, os.WriteFile(dir+"/"+name, []byte(content), 0o600))
		}
		if err := errors.Join(err, os.Symlink(namespace, dir+"/ns/mnt")); err != nil {
			t.Fatal(err)
		}
	}
	add("self", 1, "host", "gangd-device")
	add("10", 1, "host", "gangd-driver")
	add("11", 10, "lane", "title")
	add("20", 1, "host", "containerd-shim")
	add("21", 20, "container", "torchrun", "A=b", lane.EnvDir+"=/x")
	add("22", 21, "container", "title")
	add("23", 20, "container", "job", "GANGD_GPU_GPU_a=0:GPU-a")
	add("24", 20, "container", "title")
	add("30", 1, "host", "sshd")
	add("31", 30, "host", "python")
	add("32", 30, "host", "job", "GANGD_GPU_GPU_b=1:GPU-b")
	add("40", 41, "host", "python")
	for name, c := range map[string]struct {
		pid  int
		want gpu.Origin
	}{
		"a rank that has overwritten its environment": {11, gpu.OriginNomad},
		"a worker in a lane's Docker container":       {22, gpu.OriginNomad},
		"a job or health check that has the GPU":      {23, gpu.OriginNomad},
		"an unidentified container":                   {24, gpu.OriginUnknown},
		"a login shell":                               {31, gpu.OriginForeign},
		"a job that has another GPU":                  {32, gpu.OriginForeign},
		"a process whose parent has just exited":      {40, gpu.OriginUnknown},
		"another PID namespace":                       {99, gpu.OriginUnknown},
	} {
		if got, _ := (inspector{proc: proc}).inspect(c.pid, uuid); got != c.want {
			t.Errorf("%s: origin %d, want %d", name, got, c.want)
		}
	}
}

func TestNode_KeepsNVMLLoadedForAbandonedCalls(t *testing.T) {
	nvmltest.Run(t, func(*nvmltest.Driver) {
		ctx, cancel := context.WithCancel(t.Context())
		n := &node{log: hclog.NewNullLogger(), reporter: &fakeReporter{}, changed: make(chan struct{})}
		stopped := make(chan struct{})
		_, changed := n.latest()
		go func() { n.run(ctx); close(stopped) }()
		<-changed
		cancel()
		<-stopped
		v, _ := n.latest()
		if p := v.library.Probe(nvmltest.UUID(0)); p.Err != nil {
			t.Error(p.Err)
		}
	})
}

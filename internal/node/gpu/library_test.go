package gpu

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/NVIDIA/go-nvml/pkg/nvml"
	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/gang/gpumodel"
)

func openMock(t *testing.T, m Mock) *Library {
	t.Helper()
	if m.Node == "" {
		m.Node = "n1"
	}
	l, err := Open(Config{NVML: NVMLMockDGXH100, Mock: m})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := l.Close(); err != nil {
			t.Error(err)
		}
	})
	return l
}

func listGPUs(t *testing.T, l *Library) []GPU {
	t.Helper()
	gpus, err := l.GPUs()
	if err != nil {
		t.Fatal(err)
	}
	return gpus
}

func appendLines(t *testing.T, path string, lines ...string) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteString(strings.Join(lines, "\n") + "\n"); err != nil {
		t.Fatal(err)
	}
}

func TestConfigErrorsNameTheField(t *testing.T) {
	tests := []struct {
		config Config
		want   []string
	}{
		{Config{NVML: "mock:dgxz9"}, []string{`nvml = "mock:dgxz9"`, `"real"`, `"mock:dgxh100"`, `"mock:dgxb200"`}},
		{Config{NVML: NVMLMockDGXH100}, []string{"mock_node"}},
		{Config{NVML: NVMLMockDGXH100, Mock: Mock{Node: "a", GPUs: 9}}, []string{"mock_gpus = 9", "1 to 8"}},
		{Config{NVML: NVMLMockDGXH100, Mock: Mock{Node: "a", IslandGPUs: -1}}, []string{"mock_island_gpus = -1"}},
		{Config{Mock: Mock{FaultFile: "/tmp/f"}}, []string{"fault_file", `nvml = "mock:dgxh100"`}},
	}
	for _, tt := range tests {
		_, err := Open(tt.config)
		for _, want := range tt.want {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%+v: error %v does not say %s", tt.config, err, want)
			}
		}
	}
}

func TestOpen_ErrorsIncludeTheRemedy(t *testing.T) {
	tests := []struct {
		ret  nvml.Return
		want []string
	}{
		{nvml.ERROR_LIBRARY_NOT_FOUND, []string{"libnvidia-ml.so.1", "install"}},
		{nvml.ERROR_NO_PERMISSION, []string{"/dev/nvidiactl", "group"}},
		{nvml.ERROR_DRIVER_NOT_LOADED, []string{"modprobe nvidia"}},
		{nvml.ERROR_LIB_RM_VERSION_MISMATCH, []string{"reboot"}},
		{nvml.ERROR_UNKNOWN, []string{"nvidia-smi"}},
	}
	for _, tt := range tests {
		err := openError(tt.ret)
		if !errors.Is(err, tt.ret) {
			t.Errorf("%v does not wrap %d", err, tt.ret)
		}
		for _, want := range tt.want {
			if !strings.Contains(err.Error(), want) {
				t.Errorf("error %q does not say %q", err, want)
			}
		}
	}
}

func TestMockInventory(t *testing.T) {
	l := openMock(t, Mock{})
	gpus := listGPUs(t, l)
	if len(gpus) != 8 {
		t.Fatalf("%d GPUs, want 8", len(gpus))
	}
	want := GPU{
		UUID: gpus[5].UUID, Index: 5, Minor: 5, Model: "H100-80GB", Name: "NVIDIA H100 80GB HBM3", MemoryMiB: 81559,
		NUMANode: 1, Island: 0, NVLinks: 18, PCIBusID: "0000:05:00.0", CUDACapability: "9.0",
	}
	if gpus[5] != want || gpus[3].NUMANode != 0 {
		t.Errorf("GPU 5 is %+v, want %+v; NUMA node of GPU 3 is %d, want 0", gpus[5], want, gpus[3].NUMANode)
	}
	if version, err := l.DriverVersion(); err != nil || version != "550.54.15" {
		t.Errorf("driver version %q, %v", version, err)
	}
}

// Each simulated server supports every GPU query, and reports healthy GPUs.
func TestMockServers(t *testing.T) {
	for _, tt := range []struct {
		nvml, model     string
		nvlinks, limitW int
	}{
		{NVMLMockDGXA100, "A100-40GB", 12, 400},
		{NVMLMockDGXH100, "H100-80GB", 18, 700},
		{NVMLMockDGXH200, "H200-141GB", 18, 700},
		{NVMLMockDGXB200, "B200-180GB", 18, 1000},
	} {
		l, err := Open(Config{NVML: tt.nvml, Mock: Mock{Node: "n1"}})
		if err != nil {
			t.Fatal(err)
		}
		gpus := listGPUs(t, l)
		g := gpus[7]
		if len(gpus) != 8 || g.Model != tt.model || g.NVLinks != tt.nvlinks || g.Island != 0 {
			t.Errorf("%s: %d GPUs, the last is %+v", tt.nvml, len(gpus), g)
		}
		h := NewHealth(gpus, testPolicy)
		h.RecordProbe(startTime, startTime, g.UUID, l.Probe(g.UUID))
		if unhealthyIndexes(h) != nil {
			t.Errorf("%s: a GPU is unhealthy from the start: %s", tt.nvml, reason(h, 7))
		}
		want := Measurement{TotalMiB: g.MemoryMiB, Celsius: 30, Watts: tt.limitW / 10, LimitWatts: tt.limitW, NVLinks: tt.nvlinks}
		if m, err := l.Measure(g.UUID); err != nil || !reflect.DeepEqual(m, want) {
			t.Errorf("%s: measured %+v, %v; want %+v", tt.nvml, m, err, want)
		}
		device, _ := l.api.DeviceGetHandleByIndex(0)
		if _, ret := device.GetSerial(); ret != nvml.ERROR_NOT_SUPPORTED {
			t.Errorf("%s: a function that is not simulated returned %v, want ERROR_NOT_SUPPORTED", tt.nvml, ret)
		}
		if err := l.Close(); err != nil {
			t.Error(err)
		}
	}
}

// UUIDs derive from the node's name, so they are equal across processes and differ between nodes.
func TestMockUUIDs(t *testing.T) {
	seen := map[string]string{}
	for _, node := range []string{"n1", "n2", "n11"} {
		first := listGPUs(t, openMock(t, Mock{Node: node}))
		second := listGPUs(t, openMock(t, Mock{Node: node}))
		if !reflect.DeepEqual(first, second) {
			t.Errorf("node %s has different GPUs the second time", node)
		}
		for _, g := range first {
			if other, ok := seen[g.UUID]; ok {
				t.Errorf("nodes %s and %s both have %s", node, other, g.UUID)
			}
			seen[g.UUID] = node
		}
	}
	if got := len(listGPUs(t, openMock(t, Mock{GPUs: 2}))); got != 2 {
		t.Errorf("mock_gpus = 2 gives %d GPUs", got)
	}
}

func TestMockIslands(t *testing.T) {
	tests := []struct {
		gpus, islandGPUs int
		want             []int
	}{
		{8, 0, []int{0, 0, 0, 0, 0, 0, 0, 0}},
		{8, 4, []int{0, 0, 0, 0, 1, 1, 1, 1}},
		{4, 2, []int{0, 0, 1, 1}},
		{3, 1, []int{0, 1, 2}},
		{1, 0, []int{0}},
	}
	for _, tt := range tests {
		var got []int
		for _, g := range listGPUs(t, openMock(t, Mock{GPUs: tt.gpus, IslandGPUs: tt.islandGPUs})) {
			got = append(got, g.Island)
		}
		if !slices.Equal(got, tt.want) {
			t.Errorf("%d GPUs in islands of %d: %v, want %v", tt.gpus, tt.islandGPUs, got, tt.want)
		}
	}
}

func TestMockTopology(t *testing.T) {
	l := openMock(t, Mock{})
	for _, tt := range []struct {
		a, b int
		want nvml.GpuTopologyLevel
	}{{1, 1, nvml.TOPOLOGY_INTERNAL}, {0, 3, nvml.TOPOLOGY_NODE}, {3, 4, nvml.TOPOLOGY_SYSTEM}} {
		a, _ := l.api.DeviceGetHandleByIndex(tt.a)
		b, _ := l.api.DeviceGetHandleByIndex(tt.b)
		if got, ret := a.GetTopologyCommonAncestor(b); got != tt.want || ret != nvml.SUCCESS {
			t.Errorf("common ancestor of GPUs %d and %d: %d (%v), want %d", tt.a, tt.b, got, ret, tt.want)
		}
	}
}

func TestIslands(t *testing.T) {
	direct := func(n int, pairs map[[2]int]int) linkCounts {
		l := newLinkCounts(n)
		for p, count := range pairs {
			l.direct[p[0]][p[1]] = count
			l.direct[p[1]][p[0]] = count
		}
		return l
	}
	switched := func(counts ...int) linkCounts {
		l := newLinkCounts(len(counts))
		l.switched = counts
		return l
	}
	tests := []struct {
		name  string
		links linkCounts
		want  []int
	}{
		{"no GPU", newLinkCounts(0), []int{}},
		{"no NVLink", newLinkCounts(3), []int{0, 1, 2}},
		{"switches", switched(18, 18, 18), []int{0, 0, 0}},
		{"a GPU with a link down", switched(18, 17, 18), []int{0, 1, 0}},
		{"a GPU without links", switched(0, 12, 12), []int{0, 1, 1}},
		{"bridged pairs", direct(4, map[[2]int]int{{0, 2}: 12, {1, 3}: 12}), []int{0, 1, 0, 1}},
		{"half as many links between the pairs", direct(4, map[[2]int]int{{0, 1}: 2, {2, 3}: 2, {1, 2}: 1}), []int{0, 0, 1, 1}},
		{"a chain is one component", direct(4, map[[2]int]int{{0, 1}: 2, {1, 2}: 2, {2, 3}: 2}), []int{0, 0, 0, 0}},
	}
	for _, tt := range tests {
		if got := islands(tt.links); !slices.Equal(got, tt.want) {
			t.Errorf("%s: islands %v, want %v", tt.name, got, tt.want)
		}
	}
}

func TestModelNames(t *testing.T) {
	for _, tt := range []struct {
		name      string
		memoryMiB uint64
		want      string
	}{
		{"NVIDIA H100 80GB HBM3", 81559, "H100-80GB"},
		{"NVIDIA H100 80GB HBM3", 81920, "H100-80GB"},
		{"NVIDIA H100 PCIe", 81559, "H100-80GB"},
		{"NVIDIA H100 NVL", 95830, "H100-94GB"},
		{"NVIDIA H200", 143771, "H200-141GB"},
		{"NVIDIA H200 141GB HBM3e", 144384, "H200-141GB"},
		{"NVIDIA B200", 183359, "B200-180GB"},
		{"NVIDIA GH200 480GB", 97871, "GH200-96GB"},
		{"NVIDIA A100-SXM4-40GB", 40960, "A100-40GB"},
		{"NVIDIA A100 80GB PCIe", 81920, "A100-80GB"},
		{"NVIDIA A10G", 23028, "A10G-24GB"},
		{"NVIDIA A10", 23028, "A10-24GB"},
		{"NVIDIA L40S", 46068, "L40S-48GB"},
		{"NVIDIA L4", 23034, "L4-24GB"},
		{"Tesla V100-SXM2-32GB", 32768, "V100-32GB"},
		{"Tesla T4", 15360, "T4-16GB"},
		{"NVIDIA GeForce RTX 4090", 24564, "RTX4090-24GB"},
		{"NVIDIA RTX 6000 Ada Generation", 49140, "RTX6000ADA-48GB"},
		{"NVIDIA X900 Ultra", 262144, "X900-ULTRA-256GB"},
		{"", 8192, "GPU-8GB"},
	} {
		if got := gpumodel.Name(tt.name, tt.memoryMiB); got != tt.want {
			t.Errorf("%q with %d MiB: %q, want %q", tt.name, tt.memoryMiB, got, tt.want)
		}
	}
}

func TestPCIBusID(t *testing.T) {
	for in, want := range map[string]string{"00000000:18:00.0": "0000:18:00.0", "00010000:3B:00.0": "00010000:3b:00.0", "0000:05:00.0": "0000:05:00.0"} {
		var pci nvml.PciInfo
		for i := range len(in) {
			pci.BusId[i] = int8(in[i])
		}
		if got := pciBusID(pci); got != want {
			t.Errorf("%s: %s, want %s", in, got, want)
		}
	}
}

func TestUsage_ReflectsFaultFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "faults")
	l := openMock(t, Mock{FaultFile: path})
	gpus := listGPUs(t, l)
	check := func(index int, want Usage) {
		t.Helper()
		want.TotalMiB = 81559
		got, err := l.Usage(gpus[index].UUID)
		if len(got.Processes) == 0 {
			got.Processes = nil
		}
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("GPU %d: %+v, %v; want %+v", index, got, err, want)
		}
	}
	check(1, Usage{})
	appendLines(t, path, "# a comment", "", "process gpu 1 pid 1234 memory 1000MiB", "process gpu 1 pid 77 memory 24MiB", "hold gpu 1 memory 8MiB")
	check(1, Usage{UsedMiB: 1032, Processes: []Process{{PID: 77, MemoryMiB: 24}, {PID: 1234, MemoryMiB: 1000}}})
	check(2, Usage{})
	appendLines(t, path, "exit gpu 1 pid 1234", "hold gpu 1 memory 0MiB")
	check(1, Usage{UsedMiB: 24, Processes: []Process{{PID: 77, MemoryMiB: 24}}})
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	check(1, Usage{})
	if _, err := l.Usage("GPU-none"); err == nil {
		t.Error("the usage of an unknown GPU was read")
	}
}

func TestProbe_ReflectsFaultFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "faults")
	l := openMock(t, Mock{FaultFile: path})
	uuid := listGPUs(t, l)[2].UUID
	for _, tt := range []struct {
		line   string
		action RecoveryAction
		lost   bool
	}{
		{"xid 13 gpu 2", ActionNone, false},
		{"xid 119 gpu 2", ActionReset, false},
		{"recover gpu 2", ActionNone, false},
		{"xid 74 gpu 2", ActionDrainAndReset, false},
		{"action reboot gpu 2", ActionReboot, false},
		{"recover all", ActionNone, false},
		{"xid 154 gpu 2 action drain_p2p", ActionDrainP2P, false},
		{"xid 79 gpu 2", ActionUnknown, true},
		{"recover gpu 2", ActionNone, false},
	} {
		appendLines(t, path, tt.line)
		if p := l.Probe(uuid); p.Action != tt.action || errors.Is(p.Err, nvml.ERROR_GPU_IS_LOST) != tt.lost {
			t.Errorf("after %q: %+v, want action %v, lost %v", tt.line, p, tt.action, tt.lost)
		}
	}
}

// Each kind of fault appears in probes until the GPU is recovered, and raises an event if a real driver would.
func TestFaultFile_DrivesProbesAndEvents(t *testing.T) {
	for _, tt := range []struct {
		line  string
		is    func(Probe) bool
		event bool
	}{
		{"remap pending gpu 2", func(p Probe) bool { return p.RemapPending }, true},
		{"remap failed gpu 2", func(p Probe) bool { return p.RemapFailed }, true},
		{"ecc gpu 2", func(p Probe) bool { return p.MemoryErrors == 1 }, true},
		{"mig gpu 2", func(p Probe) bool { return p.MIG }, true},
		{"nvlink down gpu 2", func(p Probe) bool { return p.NVLinks == 17 }, false},
		{"nvlink flap gpu 2", func(p Probe) bool { return p.LinkRecoveries == 1 }, false},
		{"fabric down gpu 2", func(p Probe) bool { return p.Fabric == FabricWaiting }, false},
	} {
		path := filepath.Join(t.TempDir(), "faults")
		l := openMock(t, Mock{FaultFile: path})
		gpus := listGPUs(t, l)
		events, err := l.Events(gpus)
		if err != nil {
			t.Fatal(err)
		}
		appendLines(t, path, tt.line)
		if p := l.Probe(gpus[2].UUID); !tt.is(p) || tt.is(l.Probe(gpus[1].UUID)) {
			t.Errorf("%s: probe of GPU 2 = %+v, of GPU 1 = %+v; want the fault only on GPU 2", tt.line, p, l.Probe(gpus[1].UUID))
		}
		if e, err := events.Wait(0); (err == nil) != tt.event || err == nil && e != (Event{UUID: gpus[2].UUID}) {
			t.Errorf("%s: event %+v, %v", tt.line, e, err)
		}
		appendLines(t, path, "recover gpu 2")
		if p := l.Probe(gpus[2].UUID); tt.is(p) {
			t.Errorf("%s: the fault remains after the recovery: %+v", tt.line, p)
		}
		if err := events.Close(); err != nil {
			t.Error(err)
		}
	}
}

func TestThrottle(t *testing.T) {
	path := filepath.Join(t.TempDir(), "faults")
	l := openMock(t, Mock{FaultFile: path})
	uuid := listGPUs(t, l)[3].UUID
	for _, tt := range []struct {
		line string
		want []string
	}{
		{"# nothing", nil},
		{"throttle heat gpu 3", []string{"hardware thermal slowdown"}},
		{"throttle power_brake gpu 3", []string{"power brake slowdown"}},
		{"throttle hardware gpu 3", []string{"hardware slowdown"}},
		{"throttle none gpu 3", nil},
	} {
		appendLines(t, path, tt.line)
		if got, err := l.ThrottleReasons(uuid); err != nil || !slices.Equal(got, tt.want) {
			t.Errorf("after %q: %v, %v; want %v", tt.line, got, err, tt.want)
		}
		if p := l.Probe(uuid); p != (Probe{NVLinks: 18}) {
			t.Errorf("probe after %q = %+v, want no fault", tt.line, p)
		}
	}
	if _, err := l.ThrottleReasons("GPU-none"); err == nil {
		t.Error("Throttle succeeded for an unknown GPU")
	}
}

// A plugin that starts after a GPU has lost a link still assigns the GPU to its island, and detects the missing link.
func TestGPUs_DetectsLinksLostBeforeListing(t *testing.T) {
	path := filepath.Join(t.TempDir(), "faults")
	appendLines(t, path, "nvlink down gpu 2")
	l := openMock(t, Mock{FaultFile: path})
	gpus := listGPUs(t, l)
	if g := gpus[2]; g.NVLinks != 18 || g.Island != 0 {
		t.Errorf("GPU 2 = %+v, want 18 NVLinks and island 0", g)
	}
	h := NewHealth(gpus, testPolicy)
	h.RecordProbe(startTime, startTime, gpus[2].UUID, l.Probe(gpus[2].UUID))
	if got := unhealthyIndexes(h); !slices.Equal(got, []int{2}) {
		t.Errorf("unhealthy GPUs = %v, want [2]", got)
	}
}

func TestFabric(t *testing.T) {
	const completed = nvml.GPU_FABRIC_STATE_COMPLETED
	for _, tt := range []struct {
		state        uint8
		status, mask uint32
		want         Fabric
	}{
		{nvml.GPU_FABRIC_STATE_NOT_SUPPORTED, 0, 0, FabricHealthy},
		{nvml.GPU_FABRIC_STATE_NOT_STARTED, 0, 0, FabricWaiting},
		{nvml.GPU_FABRIC_STATE_IN_PROGRESS, 0, 0, FabricWaiting},
		{completed, 0, 0, FabricHealthy},
		{completed, uint32(nvml.ERROR_UNKNOWN), 0, FabricRefused},
		{completed, 0, 1 << 8, FabricHealthy},       // correctly configured
		{completed, 0, 5 << 8, FabricMisconfigured}, // too few links
		{completed, 0, 1 << 4, FabricRouteBroken},
		{completed, 0, 2 << 4, FabricHealthy}, // healthy route
		{completed, 0, 1, FabricHealthy},      // degraded bandwidth
	} {
		if got := fabricOf(tt.state, tt.status, tt.mask); got != tt.want {
			t.Errorf("state %d, status %d, mask %#x: %v, want %v", tt.state, tt.status, tt.mask, got, tt.want)
		}
	}
}

// A GPU that hangs NVML is skipped, and is measured again once its call returns.
func TestMeter_SkipsAHungGPU(t *testing.T) {
	path := filepath.Join(t.TempDir(), "faults")
	l := openMock(t, Mock{FaultFile: path})
	gpus := listGPUs(t, l)
	var meter Meter
	appendLines(t, path, "hang gpu 4")
	for range 3 {
		read := meter.Read(l, gpus)
		if _, ok := read[gpus[4].UUID]; ok || len(read) != 7 {
			t.Fatalf("%d GPUs were measured, want the 7 that answer", len(read))
		}
	}
	appendLines(t, path, "recover gpu 4")
	eventually(t, 2*time.Second, "all GPUs are measured again", func() bool { return len(meter.Read(l, gpus)) == 8 })
}

// A process that opens the library later sees the current state, but no past events.
func TestEvents_OmitsEarlierEvents(t *testing.T) {
	path := filepath.Join(t.TempDir(), "faults")
	appendLines(t, path, "xid 119 gpu 2")
	l := openMock(t, Mock{FaultFile: path})
	gpus := listGPUs(t, l)
	if p := l.Probe(gpus[2].UUID); p.Action != ActionReset {
		t.Errorf("probe %+v, want action reset", p)
	}
	events, err := l.Events(gpus)
	if err != nil {
		t.Fatal(err)
	}
	defer events.Close()
	if e, err := events.Wait(20 * time.Millisecond); !errors.Is(err, ErrNoEvent) {
		t.Errorf("event %+v, %v; want none", e, err)
	}
	appendLines(t, path, "xid 31 gpu 0", "recover gpu 2", "xid 999 gpu 7")
	for _, want := range []Event{{gpus[0].UUID, 31}, {gpus[2].UUID, 154}, {gpus[7].UUID, 999}} {
		if e, err := events.Wait(time.Second); e != want || err != nil {
			t.Errorf("event %+v, %v; want %+v", e, err, want)
		}
	}
}

// A partial line is not applied until it is complete.
func TestFaultFile_IgnoresPartialLine(t *testing.T) {
	path := filepath.Join(t.TempDir(), "faults")
	l := openMock(t, Mock{FaultFile: path})
	uuid := listGPUs(t, l)[1].UUID
	for _, part := range []string{"xid 11", "9 gpu 1"} {
		f, err := os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
		if err != nil {
			t.Fatal(err)
		}
		fmt.Fprint(f, part)
		f.Close()
		if p := l.Probe(uuid); p.Action != ActionNone {
			t.Errorf("a line without a newline was applied: %+v", p)
		}
	}
	appendLines(t, path, "")
	if p := l.Probe(uuid); p.Action != ActionReset {
		t.Errorf("the completed line was not applied: %+v", p)
	}
}

func TestFaultFile_LogsAndSkipsInvalidLines(t *testing.T) {
	path := filepath.Join(t.TempDir(), "faults")
	appendLines(t, path, "xid 119 gpu 1", "xid 119", "xid 119 gpu 8", "hold gpu 0 memory 5GB", "xid 154 gpu 0 action dance", "xid x gpu 0", "process gpu 0 pid 1 memory 9MiB")
	var log bytes.Buffer
	l, err := Open(Config{NVML: NVMLMockDGXH100, Mock: Mock{Node: "n", FaultFile: path}, Log: hclog.New(&hclog.LoggerOptions{Output: &log})})
	if err != nil {
		t.Fatal(err)
	}
	gpus := listGPUs(t, l)
	if u, err := l.Usage(gpus[0].UUID); err != nil || u.UsedMiB != 9 {
		t.Errorf("usage = %+v, %v; want the 9 MiB of the last valid line", u, err)
	}
	for _, want := range []string{"line=2", "line=3", "GPUs 0 to 7", "line=4", "1000MiB", "line=5", "drain_and_reset", "line=6"} {
		if !strings.Contains(log.String(), want) {
			t.Errorf("the log does not say %q:\n%s", want, log.String())
		}
	}
	if strings.Contains(log.String(), "line=1 ") || strings.Contains(log.String(), "line=7") {
		t.Errorf("valid lines were logged:\n%s", log.String())
	}
}

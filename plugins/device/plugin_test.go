package main

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/node/gpu"
	"github.com/gangd/gangd/internal/nomad/plugin"
	"github.com/gangd/gangd/internal/nomad/plugin/plugintest"
	"github.com/gangd/gangd/internal/nomad/plugin/proto/basepb"
	"github.com/gangd/gangd/internal/nomad/plugin/proto/devicepb"
	"github.com/gangd/gangd/internal/nomad/plugin/proto/structspb"
)

// fakeReporter records the inventories that would be reported to gangd.
type fakeReporter struct {
	mu          sync.Mutex
	inventories []gpu.Inventory
}

func (r *fakeReporter) Report(i gpu.Inventory) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.inventories = append(r.inventories, i)
}

func (r *fakeReporter) count() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.inventories)
}

// unhealthyIndexes returns the indexes of the unhealthy GPUs in the latest inventory.
func (r *fakeReporter) unhealthyIndexes() []int {
	r.mu.Lock()
	defer r.mu.Unlock()
	var indexes []int
	if len(r.inventories) > 0 {
		for _, s := range r.inventories[len(r.inventories)-1].GPUs {
			if !s.Healthy {
				indexes = append(indexes, s.GPU.Index)
			}
		}
	}
	return indexes
}

func eventually(t *testing.T, what string, condition func() bool) {
	t.Helper()
	deadline := time.NewTimer(5 * time.Second)
	defer deadline.Stop()
	tick := time.NewTicker(2 * time.Millisecond)
	defer tick.Stop()
	for !condition() {
		select {
		case <-deadline.C:
			t.Fatalf("timed out after 5 s waiting until %s", what)
		case <-tick.C:
		}
	}
}

// agent is the Nomad agent's side of a plugin under test, with a fault file and a fake gangd.
type agent struct {
	plugintest.Device
	t         *testing.T
	faultFile string
	gangd     *fakeReporter
}

// servePlugin starts a plugin on a simulated node. extraConfig is appended to its configuration.
func servePlugin(t *testing.T, extraConfig string) *agent {
	t.Helper()
	a := &agent{t: t, faultFile: filepath.Join(t.TempDir(), "faults"), gangd: &fakeReporter{}}
	p := newPlugin(t.Context(), plugintest.Logger(t), func(context.Context, config, hclog.Logger) reporter { return a.gangd })
	a.Device = plugintest.ServeDevice(t, p)
	text := fmt.Sprintf("nvml = \"mock:dgxh100\"\nmock_node = \"n1\"\nfault_file = %q\n%s", a.faultFile, extraConfig)
	_, err := a.Base.SetConfig(t.Context(), &basepb.SetConfigRequest{MsgpackConfig: plugintest.Config(t, configSchema(), text)})
	if err != nil {
		t.Fatal(err)
	}
	return a
}

func (a *agent) injectFault(line string) {
	a.t.Helper()
	f, err := os.OpenFile(a.faultFile, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		a.t.Fatal(err)
	}
	defer f.Close()
	if _, err := fmt.Fprintln(f, line); err != nil {
		a.t.Fatal(err)
	}
}

// fingerprint opens the fingerprint stream, and returns a channel of its responses.
func (a *agent) fingerprint() <-chan []*devicepb.DeviceGroup {
	a.t.Helper()
	stream, err := a.Device.Device.Fingerprint(a.t.Context(), &devicepb.FingerprintRequest{})
	if err != nil {
		a.t.Fatal(err)
	}
	out := make(chan []*devicepb.DeviceGroup, 100)
	go func() {
		defer close(out)
		for {
			response, err := stream.Recv()
			if err != nil {
				return
			}
			out <- response.GetDeviceGroup()
		}
	}()
	return out
}

func nextFingerprint(t *testing.T, stream <-chan []*devicepb.DeviceGroup) []*devicepb.DeviceGroup {
	t.Helper()
	select {
	case groups, ok := <-stream:
		if !ok {
			t.Fatal("the fingerprint stream ended")
		}
		return groups
	case <-time.After(5 * time.Second):
		t.Fatal("no fingerprint within 5 s")
		return nil
	}
}

// unhealthyDevices returns the health descriptions of the unhealthy devices, keyed by device ID.
func unhealthyDevices(groups []*devicepb.DeviceGroup) map[string]string {
	found := map[string]string{}
	for _, g := range groups {
		for _, d := range g.GetDevices() {
			if !d.GetHealthy() {
				found[d.GetID()] = d.GetHealthDescription()
			}
		}
	}
	return found
}

// mockUUIDs returns the GPU UUIDs of the simulated node n1.
func mockUUIDs(t *testing.T) []string {
	t.Helper()
	l, err := gpu.Open(gpu.Config{NVML: gpu.NVMLMockDGXH100, Mock: gpu.Mock{Node: "n1"}})
	if err != nil {
		t.Fatal(err)
	}
	gpus, err := l.GPUs()
	if err != nil {
		t.Fatal(err)
	}
	uuids := make([]string, len(gpus))
	for i, g := range gpus {
		uuids[i] = g.UUID
	}
	return uuids
}

func TestPlugin_SetupDoesNotOpenGPUs(t *testing.T) {
	started := false
	p := newPlugin(t.Context(), hclog.NewNullLogger(), func(context.Context, config, hclog.Logger) reporter {
		started = true
		return &fakeReporter{}
	})
	a := plugintest.ServeDevice(t, p)
	info, err := a.Base.PluginInfo(t.Context(), &basepb.PluginInfoRequest{})
	if err != nil || info.GetName() != "gangd-device" || info.GetType() != basepb.PluginType_DEVICE {
		t.Errorf("PluginInfo = %v, %v; want the device plugin gangd-device", info, err)
	}
	if _, err := a.Base.ConfigSchema(t.Context(), &basepb.ConfigSchemaRequest{}); err != nil {
		t.Error(err)
	}
	text := "nvml = \"mock:dgxh100\"\nmock_node = \"a\""
	if _, err := a.Base.SetConfig(t.Context(), &basepb.SetConfigRequest{MsgpackConfig: plugintest.Config(t, configSchema(), text)}); err != nil {
		t.Error(err)
	}
	if started || p.node != nil {
		t.Error("the GPUs were opened before Nomad asked for them")
	}
}

func TestSetConfig_ErrorsNameTheField(t *testing.T) {
	const mock = "nvml = \"mock:dgxh100\"\nmock_node = \"a\"\n"
	for _, tt := range []struct{ text, want string }{
		{`nvml = "mock:toaster"`, `nvml = "mock:toaster"`},
		{`nvml = "mock:dgxh200"`, "mock_node"},
		{mock + "mock_gpus = 12", "mock_gpus = 12"},
		{mock + "mock_gpus = 1.5", "mock_gpus"},
		{`fault_file = "/run/faults"`, "fault_file"},
		{mock + `grouping = "rack"`, `grouping = "rack"`},
		{mock + `gangd_addrs = ["10.0.0.1:4751", "10.0.0.2"]`, `gangd_addrs[1] = "10.0.0.2"`},
		{mock + `consul_addr = "nowhere"`, `consul_addr = "nowhere"`},
	} {
		encoded := plugintest.Config(t, configSchema(), tt.text)
		err := newPlugin(t.Context(), hclog.NewNullLogger(), nil).SetConfig(encoded)
		if err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: error %v does not name %s", tt.text, err, tt.want)
		}
	}
}

func TestDecodeConfig_AppliesDefaults(t *testing.T) {
	for text, want := range map[string]config{
		"":                              {NVML: "real", Grouping: "gpu", ConsulAddress: "127.0.0.1:8500"},
		`gangd_addrs = ["[::1]:4751"]`:  {NVML: "real", Grouping: "gpu", GangdAddresses: []string{"[::1]:4751"}},
		`consul_addr = "https://c:850"`: {NVML: "real", Grouping: "gpu", ConsulAddress: "https://c:850"},
		`consul_token = "secret"`:       {NVML: "real", Grouping: "gpu", ConsulAddress: "127.0.0.1:8500", ConsulToken: "secret"},
	} {
		if got, err := decodeConfig(plugintest.Config(t, configSchema(), text)); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%q: %+v, %v; want %+v", text, got, err, want)
		}
	}
}

func TestFingerprint_GroupsByGPU(t *testing.T) {
	a := servePlugin(t, "mock_island_gpus = 4")
	groups := nextFingerprint(t, a.fingerprint())
	uuids := mockUUIDs(t)
	if len(groups) != 8 {
		t.Fatalf("%d groups, want 8", len(groups))
	}
	// Nomad does not keep the order of groups.
	i := slices.IndexFunc(groups, func(g *devicepb.DeviceGroup) bool { return g.GetDeviceName() == uuids[6] })
	if i < 0 {
		t.Fatalf("no group is named %s", uuids[6])
	}
	g := groups[i]
	d := g.GetDevices()
	if g.GetVendor() != "gangd" || g.GetDeviceType() != "gpu" || len(d) != 1 || d[0].GetID() != uuids[6] || !d[0].GetHealthy() {
		t.Errorf("unexpected device group: %v", g)
	}
	if bus := d[0].GetHwLocality().GetPciBusId(); bus != "0000:06:00.0" {
		t.Errorf("PCI bus ID = %q, want 0000:06:00.0", bus)
	}
	attributes := g.GetAttributes()
	for name, want := range map[string]string{
		"uuid": uuids[6], "model": "H100-80GB", "product": "NVIDIA H100 80GB HBM3", "pci_bus_id": "0000:06:00.0",
		"driver_version": "550.54.15", "cuda_capability": "9.0",
	} {
		if got := attributes[name].GetStringVal(); got != want {
			t.Errorf("attribute %s is %q, want %q", name, got, want)
		}
	}
	for name, want := range map[string]int64{"index": 6, "memory": 81559, "numa_node": 1, "nvlink_island": 1} {
		if got, ok := attributes[name]; !ok || got.GetIntVal() != want {
			t.Errorf("attribute %s is %v, want %d", name, got, want)
		}
	}
	if unit := attributes["memory"].GetUnit(); unit != "MiB" {
		t.Errorf("memory unit = %q, want MiB", unit)
	}
}

func TestFingerprint_GroupsByModel(t *testing.T) {
	a := servePlugin(t, "grouping = \"model\"\nmock_gpus = 4")
	groups := nextFingerprint(t, a.fingerprint())
	if len(groups) != 1 {
		t.Fatalf("%d groups, want 1", len(groups))
	}
	g := groups[0]
	if g.GetVendor() != "nvidia" || g.GetDeviceType() != "gpu" || g.GetDeviceName() != "H100-80GB" || len(g.GetDevices()) != 4 {
		t.Errorf("unexpected device group: %v", g)
	}
	if _, ok := g.GetAttributes()["uuid"]; ok {
		t.Error("a group of several GPUs has a uuid attribute")
	}
	uuids := mockUUIDs(t)
	r, err := a.Device.Device.Reserve(t.Context(), &devicepb.ReserveRequest{DeviceIds: []string{uuids[3], uuids[1]}})
	if err != nil {
		t.Fatal(err)
	}
	env := r.GetContainerRes().GetEnvs()
	if got, want := env["NVIDIA_VISIBLE_DEVICES"], uuids[1]+","+uuids[3]; got != want {
		t.Errorf("NVIDIA_VISIBLE_DEVICES is %q, want %q", got, want)
	}
}

// A fault in the fault file reaches Nomad and gangd, and so does the recovery. Nothing is sent unless the health changes.
func TestHealth_IsReportedToNomadAndGangd(t *testing.T) {
	a := servePlugin(t, "")
	stream := a.fingerprint()
	uuids := mockUUIDs(t)
	if got := unhealthyDevices(nextFingerprint(t, stream)); len(got) != 0 {
		t.Fatalf("unhealthy GPUs before any fault: %v", got)
	}
	// These faults use another GPU, because they cause a probe, which could find the next fault before its XID arrives.
	a.injectFault("xid 31 gpu 3")
	a.injectFault("xid 63 gpu 3")
	a.injectFault("xid 119 gpu 2")
	got := unhealthyDevices(nextFingerprint(t, stream))
	if len(got) != 1 || !strings.Contains(got[uuids[2]], "XID 119") || !strings.Contains(got[uuids[2]], "--gpu-reset") {
		t.Errorf("unhealthy after XID 119 on GPU 2: %v", got)
	}
	eventually(t, "GPU 2 is reported to gangd as unhealthy", func() bool { return slices.Equal(a.gangd.unhealthyIndexes(), []int{2}) })
	a.injectFault("xid 79 gpu 5")
	if got := unhealthyDevices(nextFingerprint(t, stream)); len(got) != 8 || !strings.Contains(got[uuids[0]], "XID 79") {
		t.Errorf("unhealthy after XID 79: %v", got)
	}
	a.injectFault("recover gpu 5")
	if got := slices.Collect(maps.Keys(unhealthyDevices(nextFingerprint(t, stream)))); !slices.Equal(got, uuids[2:3]) {
		t.Errorf("unhealthy after GPU 5 recovered: %v", got)
	}
	a.injectFault("recover gpu 2")
	if got := unhealthyDevices(nextFingerprint(t, stream)); len(got) != 0 {
		t.Errorf("unhealthy after all GPUs recovered: %v", got)
	}
	if got := a.gangd.count(); got != 5 {
		t.Errorf("gangd received %d inventories, want 5", got)
	}
	select {
	case g, ok := <-stream:
		t.Errorf("unexpected extra fingerprint (stream closed: %v): %v", !ok, unhealthyDevices(g))
	default:
	}
}

func TestReserve_AcceptsOnlyHealthyGPUs(t *testing.T) {
	a := servePlugin(t, "")
	stream := a.fingerprint()
	nextFingerprint(t, stream)
	uuids := mockUUIDs(t)
	r, err := a.Device.Device.Reserve(t.Context(), &devicepb.ReserveRequest{DeviceIds: uuids[4:5]})
	if err != nil {
		t.Fatal(err)
	}
	res := r.GetContainerRes()
	want := map[string]string{"GANGD_GPU_" + strings.ReplaceAll(uuids[4], "-", "_"): "4:" + uuids[4]}
	if !maps.Equal(res.GetEnvs(), want) || len(res.GetDevices()) != 0 || len(res.GetMounts()) != 0 {
		t.Errorf("reservation %v, want the environment %v and no files of a simulated GPU", res, want)
	}
	a.injectFault("xid 119 gpu 4")
	nextFingerprint(t, stream)
	for _, tt := range []struct{ id, want string }{
		{uuids[4], "XID 119"},
		{uuids[4], "unhealthy"},
		{"GPU-none", "no such GPU"},
	} {
		_, err := a.Device.Device.Reserve(t.Context(), &devicepb.ReserveRequest{DeviceIds: []string{tt.id}})
		if err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("reserving %s: error %v does not contain %q", tt.id, err, tt.want)
		}
	}
	a.injectFault("recover gpu 4")
	nextFingerprint(t, stream)
	if _, err := a.Device.Device.Reserve(t.Context(), &devicepb.ReserveRequest{DeviceIds: uuids[4:5]}); err != nil {
		t.Errorf("a recovered GPU is refused: %v", err)
	}
}

func TestDeviceNodes_ListsTheFilesOfRealGPUs(t *testing.T) {
	var got []string
	for _, d := range deviceNodes([]gpu.GPU{{Index: 0, Minor: 3}}) {
		if d.HostPath != d.TaskPath || d.Permissions != "rw" {
			t.Errorf("device file = %+v, want equal paths and permissions rw", d)
		}
		got = append(got, d.HostPath)
	}
	if want := []string{"/dev/nvidiactl", "/dev/nvidia-uvm", "/dev/nvidia3"}; !slices.Equal(got, want) {
		t.Errorf("device files %v, want %v", got, want)
	}
}

// readStats returns the latest measurements of a GPU, formatted as the nomad CLI prints them.
func readStats(t *testing.T, a *agent, uuid string) (summary string, values map[string]string) {
	t.Helper()
	stream, err := a.Device.Device.Stats(t.Context(), &devicepb.StatsRequest{})
	if err != nil {
		t.Fatal(err)
	}
	response, err := stream.Recv()
	if err != nil {
		t.Fatal(err)
	}
	printed := func(v *structspb.StatValue) string {
		if v.GetDesc() == "" {
			t.Errorf("a statistic has no description: %v", v)
		}
		text := v.GetStringVal().GetValue()
		if n := v.GetIntNumeratorVal(); n != nil {
			text = fmt.Sprint(n.GetValue())
		}
		if of := v.GetIntDenominatorVal(); of != nil {
			text += fmt.Sprintf(" / %d", of.GetValue())
		}
		return strings.TrimSpace(text + " " + v.GetUnit())
	}
	for _, g := range response.GetGroups() {
		stats, ok := g.GetInstanceStats()[uuid]
		if !ok {
			continue
		}
		values = map[string]string{}
		for name, v := range stats.GetStats().GetAttributes() {
			values[name] = printed(v)
		}
		return printed(stats.GetSummary()), values
	}
	return "", nil
}

func TestStats_ReportsMeasurements(t *testing.T) {
	a := servePlugin(t, "")
	nextFingerprint(t, a.fingerprint())
	uuid := mockUUIDs(t)[1]
	want := map[string]string{
		"Memory state": "1000 / 81559 MiB", "GPU utilization": "0 %", "Temperature": "92 C", "Power usage": "70 / 700 W",
		"ECC corrected errors": "0 #", "ECC uncorrectable errors": "1 #", "Remapped rows": "1 #", "Row remapping": "pending",
		"NVLinks": "17 / 18 #", "Throttle reasons": "hardware thermal slowdown",
	}
	for _, line := range []string{
		"process gpu 1 pid 4321 memory 1000MiB", "throttle heat gpu 1", "nvlink down gpu 1", "ecc gpu 1", "remap pending gpu 1",
	} {
		a.injectFault(line)
	}
	eventually(t, "a probe finds the GPU unhealthy", func() bool { return len(a.gangd.unhealthyIndexes()) > 0 })
	if summary, got := readStats(t, a, uuid); !maps.Equal(got, want) || summary != want["Memory state"] {
		t.Errorf("got stats %v with summary %q, want %v", got, summary, want)
	}
	a.injectFault("recover gpu 1")
	if _, got := readStats(t, a, uuid); got["Throttle reasons"] != "none" || got["Row remapping"] != "none" {
		t.Errorf("after the recovery: %v", got)
	}
}

// A value that the driver does not report is omitted, rather than shown as a number.
func TestStats_OmitsUnreportedValues(t *testing.T) {
	m := gpu.Measurement{
		TotalMiB: 10, BusyPercent: gpu.Unknown, Celsius: gpu.Unknown, Watts: 5, LimitWatts: gpu.Unknown,
		CorrectedErrors: gpu.Unknown, UncorrectedErrors: gpu.Unknown, RemappedRows: gpu.Unknown, NVLinks: gpu.Unknown,
	}
	got := slices.Sorted(maps.Keys(statsOf(gpu.GPU{}, m)))
	if want := []string{"Memory state", "Throttle reasons"}; !slices.Equal(got, want) {
		t.Errorf("stats %v, want %v", got, want)
	}
}

// A node without a driver offers no GPUs and logs the reason. The stream stays open in case the driver is loaded later.
func TestFingerprint_OffersNoGPUsWithoutADriver(t *testing.T) {
	if _, err := gpu.Open(gpu.Config{}); err == nil {
		t.Skip("this machine has an NVIDIA driver")
	}
	var log syncBuffer
	logger := hclog.New(&hclog.LoggerOptions{Output: &log, JSONFormat: true})
	gangd := &fakeReporter{}
	p := newPlugin(t.Context(), logger, func(context.Context, config, hclog.Logger) reporter { return gangd })
	a := &agent{Device: plugintest.ServeDevice(t, p), t: t}
	if _, err := a.Base.SetConfig(t.Context(), &basepb.SetConfigRequest{MsgpackConfig: plugintest.Config(t, configSchema(), "")}); err != nil {
		t.Fatalf("SetConfig failed because of the missing NVIDIA driver: %v", err)
	}
	if got := nextFingerprint(t, a.fingerprint()); len(got) != 0 {
		t.Errorf("groups without a driver: %v", got)
	}
	var line struct{ Error string }
	if err := json.Unmarshal([]byte(log.firstLine()), &line); err != nil || !strings.Contains(line.Error, "install the NVIDIA driver") {
		t.Errorf("the log does not say what to do (%v): %s", err, log.firstLine())
	}
	if gangd.count() != 0 {
		t.Error("an inventory was reported to gangd although NVML is unavailable")
	}
}

type syncBuffer struct {
	mu sync.Mutex
	b  strings.Builder
}

func (s *syncBuffer) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.Write(p)
}

func (s *syncBuffer) firstLine() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	line, _, _ := strings.Cut(s.b.String(), "\n")
	return line
}

var _ plugin.DeviceStatsReporter = (*devicePlugin)(nil)

package task

import (
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/nomad/plugin"
	"github.com/gangd/gangd/internal/nomad/plugin/plugintest"
	"github.com/gangd/gangd/plugins/driver/lane"
)

func validTask(t *testing.T, hcl string) plugin.TaskConfig {
	t.Helper()
	return plugin.TaskConfig{
		ID: "a/member/1", Name: "member", AllocDir: t.TempDir(),
		Env: map[string]string{"NOMAD_META_GANGD_LANE": "lane-1", "PATH": "/usr/bin:/bin", "A": "task", "B": "task"},
		DeviceEnv: map[string]string{
			"GANGD_GPU_GPU_b_2": "10:GPU-b-2",
			"GANGD_GPU_GPU_a_1": "2:GPU-a-1",
		},
		DriverConfig: plugintest.Config(t, taskSchema, hcl),
	}
}

func TestLaneConfig_FromATask(t *testing.T) {
	task := validTask(t, `
		command = "sh"
		args = ["-c", "true"]
		env { B = "config" }
		processes = "node"
		kill_grace = "1m"
	`)
	task.Resources = plugin.Resources{MemoryMiB: 100, MemoryMaxMiB: 200}
	c, err := laneConfig(task, lane.Node{})
	if err != nil {
		t.Fatal(err)
	}
	if c.Lane != "lane-1" || strings.Join(c.UUIDs(), " ") != "GPU-a-1 GPU-b-2" || c.Ranks() != 1 || c.Protocol != "gangd" ||
		c.Env["A"] != "task" || c.Env["B"] != "config" || c.KillGrace.Minutes() != 1 || c.MemoryBytes != 200<<20 {
		t.Errorf("unexpected lane config: %+v", c)
	}
	if filepath.Base(c.Command) != "sh" || !filepath.IsAbs(c.Command) {
		t.Errorf("Command = %q, want the absolute path of sh", c.Command)
	}
}

func TestLaneConfig_MemoryLimit(t *testing.T) {
	for memoryMax, want := range map[int64]int64{0: 64 << 20, 128: 128 << 20, plugin.MemoryNoLimit: 0} {
		task := validTask(t, `command = "sh"`)
		task.Resources = plugin.Resources{MemoryMiB: 64, MemoryMaxMiB: memoryMax}
		if c, err := laneConfig(task, lane.Node{}); err != nil || c.MemoryBytes != want {
			t.Errorf("memory_max = %d: got %d bytes, %v; want %d", memoryMax, c.MemoryBytes, err, want)
		}
	}
}

func TestLaneConfig_Topology(t *testing.T) {
	task := validTask(t, "command = \"sh\"\nnuma = \"off\"\nvisible_devices = \"uuid\"")
	task.DeviceEnv["GANGD_PCI_GPU_a_1"] = "0000:18:00.0"
	task.Resources.Linux = plugin.LinuxResources{CPUSet: "2,3", CPUSetCgroup: "/cgroup", CPUFraction: 0.5}
	c, err := laneConfig(task, lane.Node{})
	if err != nil || !c.NoNUMA || c.VisibleDevices != "uuid" || c.GPUs[0].PCIBusID != "0000:18:00.0" || c.GPUs[1].PCIBusID != "" ||
		c.CPU != (lane.CPU{Cores: "2,3", Cgroup: "/cgroup", Fraction: 0.5}) {
		t.Errorf("got %+v, %v", c, err)
	}
}

// The launcher is a program on the node, whereas the command may be in an image.
func TestLaneConfig_PrependsTheLauncher(t *testing.T) {
	c, err := laneConfig(validTask(t, `
		launcher = ["env", "-u", "A"]
		command  = "/opt/venv/bin/python"
		args     = ["-u", "render.py"]
	`), lane.Node{})
	if err != nil || filepath.Base(c.Command) != "env" || !filepath.IsAbs(c.Command) ||
		!slices.Equal(c.Args, []string{"-u", "A", "/opt/venv/bin/python", "-u", "render.py"}) {
		t.Errorf("%s %q, %v", c.Command, c.Args, err)
	}
	_, err = laneConfig(validTask(t, "launcher = [\"no-such-launcher\"]\ncommand = \"sh\""), lane.Node{})
	if err == nil || !strings.Contains(err.Error(), `config.launcher: "no-such-launcher" not found in PATH`) {
		t.Errorf("missing launcher: got %v, want a not-found error", err)
	}
}

// The GPUs of validTask have the indexes 2 and 10.
func TestLaneConfig_PassesRailsToNCCL(t *testing.T) {
	many := strings.Split("r0 r1 r2 r3 r4 r5 r6 r7 r8 r9 r1", " ")
	for name, c := range map[string]struct {
		hcl   string
		rails []string
		want  string
	}{
		"in rank order":                    {rails: many, want: "=r2,r1"},
		"duplicates are listed once":       {rails: slices.Repeat([]string{"r0"}, 11), want: "=r0"},
		"no rails":                         {},
		"a GPU without a rail":             {rails: many[:10]},
		"the template's value wins":        {rails: many, hcl: `env { NCCL_IB_HCA = "^mlx5_9" }`, want: "^mlx5_9"},
		"the template clears the variable": {rails: many, hcl: `env { NCCL_IB_HCA = "" }`},
	} {
		got, err := laneConfig(validTask(t, "command = \"sh\"\n"+c.hcl), lane.Node{Rails: c.rails})
		if err != nil || got.Env["NCCL_IB_HCA"] != c.want {
			t.Errorf("%s: %q, %v; want %q", name, got.Env["NCCL_IB_HCA"], err, c.want)
		}
	}
}

func TestLaneConfig_CommandInTheTaskDir(t *testing.T) {
	task := validTask(t, `command = "local/run.sh"`)
	if err := os.MkdirAll(filepath.Join(task.TaskDir(), "local"), 0o755); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(task.TaskDir(), "local/run.sh")
	if err := os.WriteFile(path, []byte("#!/bin/sh\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	if _, err := laneConfig(task, lane.Node{}); err == nil || !strings.Contains(err.Error(), "permission denied") {
		t.Errorf("a file that may not be executed: %v", err)
	}
	if err := os.Chmod(path, 0o755); err != nil {
		t.Fatal(err)
	}
	if c, err := laneConfig(task, lane.Node{}); err != nil || c.Command != path {
		t.Errorf("Command = %q, %v; want the script in the task directory", c.Command, err)
	}
}

func TestLaneConfig_ErrorsNameTheField(t *testing.T) {
	for name, c := range map[string]struct {
		hcl     string
		corrupt func(*plugin.TaskConfig)
		want    string
	}{
		"processes":     {hcl: `processes = "core"`, want: `config.processes: "core" is neither "gpu" nor "node"`},
		"protocol":      {hcl: `protocol = "mpi"`, want: `config.protocol: "mpi" is neither "gangd" nor "none"`},
		"kill_grace":    {hcl: `kill_grace = "soon"`, want: `config.kill_grace: "soon" is not a duration such as "5s"`},
		"long grace":    {hcl: `kill_grace = "1h"`, want: `config.kill_grace: "1h" is not between 0s and 10m0s`},
		"ready_timeout": {hcl: `ready_timeout = "0s"`, want: `config.ready_timeout: "0s" is not between`},
		"two errors":    {hcl: "processes = \"x\"\nprotocol = \"y\"", want: "config.processes: \"x\" is neither \"gpu\" nor \"node\"\nconfig.protocol: \"y\""},
		"Apptainer's bind": {hcl: `image = "registry.example/wan:1"`, corrupt: func(t *plugin.TaskConfig) { t.Env["APPTAINER_BIND"] = "/data" },
			want: "env: images do not run under Apptainer: replace APPTAINER_BIND with volume and volume_mount blocks"},
		"no lane":     {corrupt: func(t *plugin.TaskConfig) { t.Env = nil }, want: "meta.gangd_lane: "},
		"no GPUs":     {corrupt: func(t *plugin.TaskConfig) { t.DeviceEnv = nil }, want: "device: the task has no GPU"},
		"mangled GPU": {corrupt: func(t *plugin.TaskConfig) { t.DeviceEnv["GANGD_GPU_GPU_c"] = "GPU-c" }, want: `device: the variable GANGD_GPU_GPU_c = "GPU-c"`},
		"same index":  {corrupt: func(t *plugin.TaskConfig) { t.DeviceEnv["GANGD_GPU_GPU_c"] = "2:GPU-c" }, want: "both have index 2"},
		"user":        {corrupt: func(t *plugin.TaskConfig) { t.User = "no-such-user" }, want: `user: user "no-such-user"`},
		"bridge":      {corrupt: func(t *plugin.TaskConfig) { t.NetworkNamespace = "/var/run/netns/x" }, want: "network.mode: "},
	} {
		t.Run(name, func(t *testing.T) {
			task := validTask(t, "command = \"sh\"\n"+c.hcl)
			if c.corrupt != nil {
				c.corrupt(&task)
			}
			_, err := laneConfig(task, lane.Node{})
			if err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v\nwant %s", err, c.want)
			}
		})
	}
	task := validTask(t, `command = "no-such-program"`)
	if _, err := laneConfig(task, lane.Node{}); err == nil || !strings.Contains(err.Error(), `config.command: "no-such-program" not found in PATH`) {
		t.Errorf("missing command: got %v, want a not-found error", err)
	}
}

func TestNodeConfig(t *testing.T) {
	for hcl, want := range map[string]string{
		``:                  "",
		`state_dir = "run"`: "state_dir: ",
		`state_dir = "/` + strings.Repeat("x", 90) + `"`:     "state_dir: ",
		`gangd_addrs = ["gangd"]`:                            "gangd_addrs: ",
		`disk_min_free_mib = -1`:                             "disk_min_free_mib: -1 is not between",
		`disk_min_free_mib = 0`:                              "",
		`tenant_cache_max_mib = -1`:                          "tenant_cache_max_mib: -1 is not between",
		`alloc_dir = "alloc"`:                                "alloc_dir: ",
		`beat_millis = 5000`:                                 "beat_millis: ",
		`rails = ["mlx5_0,mlx5_1"]`:                          `rails: "mlx5_0,mlx5_1", of GPU 0, is not the name of one`,
		`rails = ["mlx5_0", ""]`:                             `rails: "", of GPU 1, is not`,
		`rails = ["mlx5_0:1", "mlx5_0:1"]`:                   "",
		`devices = ["gdrdrv"]`:                               `devices: "gdrdrv"`,
		`devices = ["/dev/[x"]`:                              `devices: "/dev/[x"`,
		`devices = ["/dev/dri/*"]`:                           "",
		`imex_channels = ["acme"]`:                           `imex_channels: "acme" is not`,
		`imex_channels = ["acme=0"]`:                         "between 1 and",
		`imex_channels = ["acme=1", "acme=2"]`:               "already has a channel",
		`imex_channels = ["acme=1", "zeta=1"]`:               "another tenant has this channel",
		`spot = "file:notice"`:                               `spot: "file:notice"`,
		`port_range = "61000"`:                               `port_range: "61000"`,
		"port_range = \"61000-61099\"\nweights_port = 61000": "weights_port: 61000 is in port_range",
		"port_range = \"61000-61099\"\nweights_port = 61100": "",
		`spot = "gcp"`:                                       "",
		`nvml = "fake"`:                                      "nvml",
		`nvml = "mock:dgxh100"`:                              "mock_node",
		"nvml = \"mock:dgxh100\"\nmock_node = \"n\"":         "",
	} {
		c, err := decodeNodeConfig(plugintest.Config(t, nodeSchema, hcl))
		if want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: got %v, want %q", hcl, err, want)
		}
		if hcl == "" && (c.ConsulAddr != defaultConsulAddress || c.StateDir != "/run/gangd" || c.BeatMillis != 500) {
			t.Errorf("without configuration: %+v", c)
		}
	}
}

func TestNodeConfig_PassesGangdAddressesToKeepers(t *testing.T) {
	c, err := decodeNodeConfig(plugintest.Config(t, nodeSchema, `
		gangd_addrs    = ["10.0.0.1:4751"]
		consul_addr    = "10.0.0.2:8500"
		consul_token   = "secret"
		advertise_addr = "10.0.0.3"
		port_range     = "61000-61099"
		imex_channels  = ["acme=1", "zeta/lab=2"]
	`))
	want := lane.Node{StateDir: nodeDefaults.StateDir, WeightsDir: nodeDefaults.WeightsDir, GangdAddresses: []string{"10.0.0.1:4751"}, ConsulAddress: "10.0.0.2:8500", ConsulToken: "secret", AdvertiseAddress: "10.0.0.3", NVML: "real"}
	want.Ports.First = 61000
	want.Ports.Last = 61099
	want.MaxProcessesPerGPU = 16384
	want.IMEXChannels = map[string]int{"acme": 1, "zeta/lab": 2}
	if err != nil || !reflect.DeepEqual(c.keeperSettings(), want) {
		t.Errorf("unexpected keeper settings: %+v, %v", c.keeperSettings(), err)
	}
}

// If the template sets no ready_timeout, only gangd ends a gang that loads for too long.
func TestLaneConfig_DefaultReadyTimeoutIsTheMaximum(t *testing.T) {
	for hcl, want := range map[string]time.Duration{"": 24 * time.Hour, `ready_timeout = "20m"`: 20 * time.Minute} {
		c, err := laneConfig(validTask(t, "command = \"sh\"\n"+hcl), lane.Node{})
		if err != nil || c.ReadyTimeout != want {
			t.Errorf("%s: the keeper waits for %s, want %s (%v)", hcl, c.ReadyTimeout, want, err)
		}
	}
}

// If several variables are invalid, the same one is reported each time.
func TestGPUsOf_ErrorIsDeterministic(t *testing.T) {
	for range 20 {
		task := validTask(t, `command = "sh"`)
		for _, name := range []string{"c", "a", "b"} {
			task.DeviceEnv[gpuPrefix+name] = "none"
		}
		if _, err := laneConfig(task, lane.Node{}); err == nil || !strings.Contains(err.Error(), "the variable GANGD_GPU_a ") {
			t.Fatalf("got %v, want an error about GANGD_GPU_a", err)
		}
	}
}

// The expected values are those of Nomad's exec driver, on nodes of 10,000 and 524,288 MHz.
func TestCPUShares(t *testing.T) {
	for want, r := range map[int64]plugin.LinuxResources{
		2500: {CPUShares: 2500, CPUFraction: 0.25},
		2048: {CPUShares: 4096, CPUFraction: 4096.0 / 524288},
		100:  {CPUShares: 100},
	} {
		if got := cpuShares(r); got != want {
			t.Errorf("%+v: got %d, want %d", r, got, want)
		}
	}
}

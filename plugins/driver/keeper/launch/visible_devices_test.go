package launch

import (
	"strings"
	"testing"

	"github.com/gangd/gangd/plugins/driver/lane"
)

func TestDeviceEnv_Numbering(t *testing.T) {
	const docker, uuids = "/usr/bin/docker run --runtime=nvidia -e CUDA_VISIBLE_DEVICES", "GPU-c,GPU-f"
	const passed = docker + " -e NVIDIA_VISIBLE_DEVICES"
	for name, c := range map[string]struct {
		launcher, command, setting string
		cgroup                     GPUView
		want                       string
	}{
		"device cgroup":                 {cgroup: ViewLane, want: "0,1"},
		"no device cgroup":              {cgroup: ViewNode, want: "2,5"},
		"cgroup allows additional GPUs": {cgroup: ViewUnknown, setting: "index", want: uuids},
		"UUIDs requested":               {cgroup: ViewLane, setting: "uuid", want: uuids},
		"image":                         {launcher: "/usr/bin/apptainer", cgroup: ViewLane, want: "0,1"},
		"image without device cgroup":   {launcher: "/usr/bin/apptainer", cgroup: ViewNode, want: "2,5"},
		"Apptainer selects the GPUs":    {launcher: "apptainer exec --nvccli", cgroup: ViewNode, want: uuids},
		"Docker":                        {launcher: passed, cgroup: ViewLane, want: "0,1"},
		"Docker without cgroup":         {launcher: "sudo " + passed, cgroup: ViewNode, want: "0,1"},
		"Docker as the command":         {command: passed, cgroup: ViewNode, want: "0,1"},
		"Docker with the image's GPUs":  {launcher: docker, cgroup: ViewLane, want: uuids},
		"Docker with --gpus":            {launcher: passed + " --gpus all", cgroup: ViewLane, want: uuids},
		"Docker with all GPUs":          {launcher: passed + "=all", cgroup: ViewLane, want: uuids},
		"privileged Docker":             {command: passed + " --privileged", cgroup: ViewLane, want: uuids},
		"unknown launcher":              {launcher: "/opt/launch", cgroup: ViewLane, want: uuids},
		"unknown launcher, indexes":     {launcher: "/opt/launch", setting: "index", cgroup: ViewNode, want: "0,1"},
	} {
		argv := strings.Fields(c.launcher + " " + c.command + " python")
		d := &LaneDraft{CgroupView: c.cgroup, Lane: lane.Config{
			Command: argv[0], Args: argv[1:], LauncherLen: len(strings.Fields(c.launcher)), VisibleDevices: c.setting,
			GPUs: []lane.GPU{{Index: 2, UUID: "GPU-c"}, {Index: 5, UUID: "GPU-f"}},
		}}
		d.Program = TemplateProgram(d.Lane)
		env := d.DeviceEnv()
		if env[envCUDADevices] != c.want || env[envNVIDIADevices] != uuids || (env[envCUDAOrder] == "PCI_BUS_ID") == (c.want == uuids) {
			t.Errorf("%s: got %v, want %s", name, env, c.want)
		}
	}
}

func TestRankView_EngineWithinArguments(t *testing.T) {
	for _, c := range []struct {
		argv    []string
		setting string
		want    GPUView
	}{
		{[]string{"bash", "-c", "docker run --gpus all -e CUDA_VISIBLE_DEVICES wan"}, "", ViewUnknown},
		{[]string{"sh", "-c", "cd /srv&&'/usr/bin/nerdctl' run wan"}, "", ViewUnknown},
		{[]string{"sudo", "podman", "run", "wan"}, "", ViewUnknown},
		{[]string{"python", "/opt/docker/train.py", "--no-docker"}, "", ViewNode},
		{[]string{"python", "train.py", "--env=docker"}, "index", ViewNode},
	} {
		template := lane.Config{Command: c.argv[0], Args: c.argv[1:], VisibleDevices: c.setting}
		if got := rankView(template, TemplateProgram(template), ViewNode); got != c.want {
			t.Errorf("%q: got %v, want %v", c.argv, got, c.want)
		}
		template.Command = "python"
		template.Args = nil
		if got := rankView(template, Program{Argv: c.argv}, ViewNode); got != c.want {
			t.Errorf("%q as the gang's command: got %v, want %v", c.argv, got, c.want)
		}
	}
}

package hooks

import (
	"os"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/plugins/driver/container"
	"github.com/gangd/gangd/plugins/driver/keeper/launch"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/topology/topologytest"
)

// A derived NCCL_IB_HCA must be omitted exactly when NCCL finds other settings inside the container.
func TestNUMA_AdaptersInAContainer(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Fatal("images need root")
	}
	type setup struct {
		*launch.RunDraft
		host, image topologytest.Tree
	}
	const derived = "=mlx5_0:1"
	for name, c := range map[string]struct {
		change func(setup)
		want   string
	}{
		"nothing":            {func(setup) {}, derived},
		"host's nccl.conf":   {func(s setup) { s.host.Write("etc/nccl.conf", "NCCL_TOPO_FILE=/t.xml") }, ""},
		"host's topology":    {func(s setup) { s.host.Write("var/run/nvidia-topologyd/virtualTopology.xml", "<system/>") }, ""},
		"image's nccl.conf":  {func(s setup) { s.image.Write("etc/nccl.conf", "NCCL_IB_HCA=mlx5_1") }, ""},
		"unrelated settings": {func(s setup) { s.image.Write("etc/nccl.conf", "NCCL_DEBUG=INFO") }, derived},
		"image's .nccl.conf": {func(s setup) { s.image.Write("root/.nccl.conf", "NCCL_IB_HCA=mlx5_1") }, ""},
		"image's ENV":        {func(s setup) { s.Image.Env = []string{"NCCL_IB_HCA=mlx5_1"} }, ""},
		"template's env":     {func(s setup) { s.Program.Env["NCCL_TOPO_FILE"] = "/t.xml" }, ""},
		"job's mount": {func(s setup) {
			s.Overrides.Jobspec = &gang.Jobspec{Binds: []gang.Volume{{Source: "local/nccl.conf", Destination: "/etc/nccl.conf"}}}
		}, ""},
		"Nomad's environment, which stays outside": {func(s setup) {
			s.Program.Env["NCCL_TOPO_FILE"] = "/t.xml"
			s.Lane.Container.HostEnv = []string{"NCCL_TOPO_FILE"}
		}, derived},
		"host's home, which stays outside": {func(s setup) {
			s.Program.Env["HOME"] = "/root"
			s.host.Write("root/.nccl.conf", "NCCL_IB_HCA=mlx5_1")
		}, derived},
	} {
		t.Run(name, func(t *testing.T) {
			s := setup{new(launch.RunDraft), topologytest.New(t, "0"), topologytest.New(t, "0")}
			s.host.Adapter("mlx5_0", "pci0000:00/0000:00:00.0", 0, "InfiniBand", 400)
			s.host.Adapter("mlx5_1", "pci0000:00/0000:00:01.0", 1, "InfiniBand", 400)
			s.Log = hclog.NewNullLogger()
			s.Lane = lane.Config{
				GPUs:      []lane.GPU{{PCIBusID: s.host.PCI("pci0000:00/0000:00:10.0", 0)}},
				Processes: taskconfig.PerGPU, Protocol: taskconfig.ProtocolNone, Env: make(map[string]string), Container: new(lane.Container),
			}
			s.Program = launch.TemplateProgram(s.Lane)
			s.Image = new(launch.Image)
			c.change(s)

			var err error
			config := container.Config{Layers: []string{s.image.Root}, Dir: t.TempDir(), SubordinateIDs: gang.FirstSubordinateID, Log: s.Log}
			s.Image.Runtime, err = container.Open(t.Context(), nil, config)
			if err != nil {
				t.Fatal(err)
			}
			defer s.Image.Close()
			if err := (NUMA{Root: s.host.Root}).PrepareRun(t.Context(), s.RunDraft); err != nil {
				t.Fatal(err)
			}
			if got := s.Localities[0].Env[envNCCLAdapters]; got != c.want {
				t.Errorf("NCCL_IB_HCA is %q, want %q", got, c.want)
			}
		})
	}
}

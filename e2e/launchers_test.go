package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
)

const launchersPort = 22200

// launcherLab is a development cluster whose programs find the real launchers.
type launcherLab struct {
	*installation
	project string
}

// TestLaunchers starts the real torchrun, DeepSpeed, Accelerate and JAX on the CPU, as users do. The workers count
// each other through a collective operation.
func TestLaunchers(t *testing.T) {
	waitInQueue(t)
	i := newInstallation(t, launchersPort)
	i.env = []string{
		fmt.Sprintf("PATH=%[1]s/usr/bin:%[1]s/tools:%[2]s:%[3]s:%[4]s",
			i.dir, filepath.Dir(providePython(t, "launchers")), filepath.Dir(torchPython(t)), os.Getenv("PATH")),
	}
	dev, _ := i.startDev()
	defer dev.Process.Signal(syscall.SIGTERM)
	lab := launcherLab{i, filepath.Join(i.dir, "home/project")}
	must(t, os.CopyFS(lab.project, os.DirFS("testdata/launchers")))

	const (
		twoNodes   = "-gpus 2 -nodes 2"
		accelerate = "python -m accelerate.commands.launch"
		replaced   = "export PYTHONPATH=.; "
	)
	for _, c := range []struct {
		name, options, script string
		workers               int
	}{
		{"deepspeed", "-gpus 4 -nodes 2", "deepspeed worker.py", 4},
		{"deepspeed_with_options_for_one_machine", twoNodes,
			"PYTHONPATH=.:$PYTHONPATH python -m deepspeed.launcher.runner --num_gpus 8 --master_port 29501 worker.py", 2},
		{"deepspeed_with_a_host_file", twoNodes, replaced + "deepspeed --no_ssh --hostfile $GANGD_HOSTFILE --node_rank $NODE_RANK " +
			"--master_addr $MASTER_ADDR --master_port $MASTER_PORT worker.py", 2},
		{"accelerate", "-gpus 4 -nodes 2", "accelerate launch worker.py", 4},
		{"accelerate_with_a_config_file", twoNodes, accelerate + " --config_file one_machine.yaml worker.py", 2},
		{"accelerate_with_all_options", twoNodes, "accelerate launch --multi_gpu --num_processes 2 --num_machines 2 --machine_rank $NODE_RANK " +
			"--main_process_ip $MASTER_ADDR --main_process_port $MASTER_PORT worker.py", 2},
		{"accelerate_without_gangds_modules", "-gpus 4 -nodes 2", replaced + "accelerate launch --multi_gpu --num_processes 2 worker.py", 4},
		{"torchrun", twoNodes, "torchrun worker.py", 2},
		{"jax", "-gpus 4 -nodes 2", "python jax_worker.py", 2},
		{"jax_on_each_gpu", "-gpus 2 -processes gpu", "python jax_worker.py", 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			output, err := lab.runScript(c.options, c.script)
			requireOneModel(t, output, err, c.workers)
		})
	}

	for _, c := range []struct{ name, options, script, remedy string }{
		{"standalone", twoNodes, "torchrun --standalone worker.py", "omit --standalone"},
		{"a_launcher_on_each_gpu", "-gpus 2 -processes gpu", "accelerate launch worker.py", "omit one of them"},
		{"deepspeed_without_gangds_modules", twoNodes, replaced + "deepspeed worker.py", "PYTHONPATH=src:$PYTHONPATH"},
	} {
		t.Run("refuses_"+c.name, func(t *testing.T) {
			output, err := lab.runScript(c.options, c.script)
			if err == nil || !strings.Contains(output, c.remedy) || workerLine.MatchString(output) {
				t.Errorf("want a failure with %q before any worker starts, got %v:\n%s", c.remedy, err, output)
			}
		})
	}

	t.Run("two_gangs_share_a_node", lab.testSharedNode)
	t.Run("nomad_jobs", lab.testNomadJobs)
}

// launcherEnv keeps the frameworks on the CPU, and JAX from asking for a cloud's metadata.
var launcherEnv = []string{"DS_ACCELERATOR=cpu", "JAX_PLATFORMS=cpu", "TPU_SKIP_MDS_QUERY=1", "HF_HUB_OFFLINE=1", "OMP_NUM_THREADS=1"}

func (l launcherLab) gangd(args ...string) (string, error) {
	cmd := l.asUser(append([]string{"gangd"}, args...)...)
	cmd.Dir = l.project
	output, err := cmd.CombinedOutput()
	return string(output), err
}

func (l launcherLab) runScript(options, script string) (string, error) {
	args := append([]string{"run", "-max-run", "5m"}, strings.Fields(options)...)
	for _, variable := range launcherEnv {
		args = append(args, "-env", variable)
	}
	return l.gangd(append(args, "--", "sh", "-c", script)...)
}

var workerLine = regexp.MustCompile(`worker (\d+) of (\d+) sees`)

// requireOneModel requires a success without a warning, in which each of the workers has counted all of them.
func requireOneModel(t *testing.T, output string, err error, workers int) {
	t.Helper()
	var want []string
	for rank := range workers {
		want = append(want, fmt.Sprintf("worker %d of %d sees", rank, workers))
	}
	got := slices.Sorted(slices.Values(workerLine.FindAllString(output, -1)))
	if err != nil || !slices.Equal(got, want) || strings.Contains(output, "independently") {
		t.Errorf("want %d workers and no warning, got %v:\n%s", workers, err, output)
	}
}

// testSharedNode runs three gangs on two nodes. Each must get a port of its own, and stay on its own GPU.
func (l launcherLab) testSharedNode(t *testing.T) {
	output, err := l.runScript("-gpus 1 -array 1-3 -env HOLD=10",
		`echo "was given GPUs $CUDA_VISIBLE_DEVICES"; deepspeed --num_gpus 1 --master_port 29501 worker.py`)
	given := regexp.MustCompile(`(?m)^(\S+) +\| was given (GPUs .*)`).FindAllStringSubmatch(output, -1)
	if err != nil || len(given) != 3 {
		t.Fatalf("%v:\n%s", err, output)
	}
	for _, match := range given {
		requireSubstrings(t, output, fmt.Sprintf("%s | worker 0 of 1 sees %s\n", match[1], match[2]))
	}
}

// testNomadJobs submits jobs with two members, whose scripts call torchrun.
func (l launcherLab) testNomadJobs(t *testing.T) {
	submit := func(script string) (string, error) {
		job := hclBlock(`job "launch"`, `type = "batch"`, `meta { gangd_project = "." }`, hclBlock(`group "g"`, "count = 2",
			hclBlock(`task "t"`, `driver = "exec"`,
				hclBlock("config", `command = "sh"`, fmt.Sprintf(`args = ["-c", %q]`, script)),
				hclBlock("resources", `device "nvidia/gpu" { count = 1 }`))))
		must(t, os.WriteFile(filepath.Join(l.project, "launch.nomad.hcl"), []byte(job), 0o644))
		return l.gangd("submit", "-logs", "launch.nomad.hcl")
	}
	for _, script := range []string{"torchrun worker.py", "PYTHONPATH=. torchrun worker.py"} {
		output, err := submit(script)
		requireOneModel(t, output, err, 2)
	}

	// The workers stay connected for a while, as real ones do. The keeper cannot tell who owns a connection that opens
	// and ends between two of its samples, and then gives no warning.
	output, err := submit("HOLD=2 torchrun --standalone worker.py && echo $NODE_RANK >model.pt")
	lines := strings.Split(strings.TrimSpace(output), "\n")
	if err != nil || strings.Count(output, "worker 0 of 1 sees") != 2 {
		t.Errorf("--standalone did not run alone on each member: %v\n%s", err, output)
	}
	requireSubstrings(t, lines[len(lines)-1], "model.pt", "-processes gpu")
}

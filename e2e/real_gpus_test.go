package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/check"
	"github.com/gangd/gangd/internal/node/gpu/nvmltest"
)

// TestCoreRealGPUs follows an unprivileged user who tries gangd on a workstation. The fake NVML library reports three
// GPUs, and a desktop uses the first.
func TestCoreRealGPUs(t *testing.T) {
	waitInQueue(t)
	i := newInstallation(t, installPort)
	must(t, os.Mkdir(i.dir+"/nvml", 0o755))
	driver := nvmltest.Install(t, i.dir+"/nvml")
	driver.Set("workstation")
	driver.Set("gpus", "3")
	driver.Set("processes", fmt.Sprintf("0 g %d 1500", os.Getpid()))

	// The user's own interpreter has a broken PyTorch, whose error quotes a variable that only the node has.
	const secret = "hf_0123456789abcdef"
	must(t, errors.Join(
		os.Symlink("/usr/bin/python3", i.dir+"/tools/python3"),
		os.WriteFile(i.dir+"/nvml/torch.py", []byte("import os\nraise ValueError(os.environ['HF_TOKEN'])\n"), 0o644),
		os.Mkdir(i.dir+"/home/project", 0o755),
		os.WriteFile(i.dir+"/home/project/YOUR_SCRIPT.py", []byte("import os\nprint(os.environ['NVIDIA_VISIBLE_DEVICES'])\n"), 0o644),
	))
	i.env = append(driver.Env(), "PYTHONPATH="+i.dir+"/nvml", "HF_TOKEN="+secret)
	dev, banner := i.startDev("-real-gpus")
	i.env = nil
	requireSubstrings(t, banner, "3 RTX4090-24GB", "GPU 0 takes no gangs", fmt.Sprint("PID ", os.Getpid()))

	// The device plugin reports the desktop after its second scan. The installation's timeout ends the wait.
	for !strings.Contains(i.run(i.asUser("gangd", "nodes", "client-0")), "log out of the desktop") {
		time.Sleep(100 * time.Millisecond)
	}
	script := i.asUser(strings.Fields(regexp.MustCompile(`gangd run .*\.py`).FindString(banner))...)
	script.Dir += "/project"
	requireSubstrings(t, i.run(script), "\n"+nvmltest.UUID(1)+","+nvmltest.UUID(2)+"\n")

	output, err := i.asUser("gangd", "check").CombinedOutput()
	if exit, failed := errors.AsType[*exec.ExitError](err); !failed || exit.ExitCode() != 1 {
		t.Errorf("gangd check without PyTorch: got %v, want exit code 1", err)
	}
	requireSubstrings(t, string(output), i.dir+"/tools/python3 cannot import torch")
	i.checkHostReport(secret)

	must(t, syscall.Kill(-dev.Process.Pid, syscall.SIGINT))
	must(t, dev.Wait())
	// The data directory remains after the cluster stops. TestCoreDevWithSudo checks that a cluster can restart from
	// such a directory.
	requireSubstrings(t, i.run(i.asUser("ls", "-R", ".local/state/gangd/dev/blob")), "store-id", "logs")
}

// checkHostReport requires that the report of gangd check describes this machine, and lacks the secret.
func (i *installation) checkHostReport(secret string) {
	data, err := os.ReadFile(i.dir + "/home/gangd-check.json")
	must(i.t, err)
	var report check.Report
	must(i.t, json.Unmarshal(data, &report))
	if len(report.Inventory) != 1 || strings.Contains(string(data), secret) {
		i.t.Fatalf("the report lacks the node, or has the secret:\n%s", data)
	}
	var machine unix.Sysinfo_t
	must(i.t, unix.Sysinfo(&machine))
	host := report.Inventory[0]
	if want := int(machine.Totalram * uint64(machine.Unit) >> 20); host.MemoryMiB != want || len(host.GPUs) != 3 {
		i.t.Errorf("got %+v, want %d MiB and 3 GPUs", host, want)
	}
	versions := host.Versions
	if versions.Driver != "570.172.08" || versions.Kernel+"\n" != i.run(i.asUser("uname", "-r")) ||
		versions.Nomad == "" || !strings.Contains(i.run(i.asUser("nomad", "version")), versions.Nomad) {
		i.t.Errorf("wrong versions: %+v", versions)
	}
}

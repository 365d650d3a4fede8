package process

import (
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"k8s.io/utils/cpuset"
)

// bindingOfChild starts a child process, as another user where possible, and returns its CPUs and memory policy.
func bindingOfChild(t *testing.T) string {
	t.Helper()
	cmd := exec.Command("/bin/sh", "-c", `echo $(grep Cpus_allowed_list /proc/self/status | cut -f2) $(head -1 /proc/self/numa_maps | cut -d' ' -f2)`)
	cmd.Dir = "/"
	if os.Getuid() == 0 {
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
	}
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(out))
}

func TestBinding_Apply(t *testing.T) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	cpu := cpuset.New(UsableCPUs().List()[0])
	unbound := bindingOfChild(t)
	for name, c := range map[string]struct {
		binding Binding
		want    string
		wantErr bool
	}{
		"one node":      {Binding{cpu, cpuset.New(0)}, cpu.String() + " prefer:0", false},
		"several nodes": {Binding{cpu, cpuset.New(0, 1)}, cpu.String() + " default", false},
		"missing node":  {Binding{cpu, cpuset.New(1000)}, cpu.String() + " default", true},
		"missing CPU":   {Binding{cpuset.New(maxCPUs - 1), cpuset.New(0)}, unbound, true},
	} {
		restore, err := c.binding.apply()
		got := bindingOfChild(t)
		restore()
		if got != c.want || (err != nil) != c.wantErr {
			t.Errorf("%s: got %q, %v; want %q", name, got, err, c.want)
		}
		if got := bindingOfChild(t); got != unbound {
			t.Errorf("%s: the next child has %q, want %q", name, got, unbound)
		}
	}
}

func TestBinding_ReapplyAfterACpusetResetIt(t *testing.T) {
	unbound := exec.Command("sleep", "600")
	if err := unbound.Start(); err != nil {
		t.Fatal(err)
	}
	defer unbound.Wait()
	defer unbound.Process.Kill()
	b := Binding{CPUs: cpuset.New(UsableCPUs().List()[0])}
	if err := b.reapply(unbound.Process.Pid); err != nil || !cpusOf(unbound.Process.Pid).Equals(b.CPUs) {
		t.Errorf("the process runs on CPUs %v, want %v: %v", cpusOf(unbound.Process.Pid), b.CPUs, err)
	}
}

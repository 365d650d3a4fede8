package agent

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
)

var loadSplit = flag.Bool("load.split", false, "give the agents and Consul one core, and everything else another")

// The cores of a run with -load.split. A deployed leader shares no core with Nomad or with the nodes.
const (
	controlCore = "0"
	otherCore   = "1"
)

// splitCores moves Consul to controlCore and this process to otherCore, which its children inherit.
func (b *loadBench) splitCores() {
	if !*loadSplit {
		return
	}
	b.moveToCore(b.consul.Pid(), controlCore)
	b.moveToCore(os.Getpid(), otherCore)
}

func (b *loadBench) moveToCore(pid int, core string) {
	out, err := exec.Command("taskset", "--all-tasks", "--cpu-list", "--pid", core, fmt.Sprint(pid)).CombinedOutput()
	if err != nil {
		b.t.Fatalf("move process %d to core %s: %v\n%s", pid, core, err, out)
	}
}

// agentCommand returns the command that runs this test binary as an agent.
func agentCommand(args ...string) *exec.Cmd {
	if !*loadSplit {
		return exec.Command(os.Args[0], args...)
	}
	return exec.Command("taskset", append([]string{"--cpu-list", controlCore, os.Args[0]}, args...)...)
}

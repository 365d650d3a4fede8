package launchers

import (
	"context"
	"fmt"
	"path"
	"strings"
	"time"

	"github.com/prometheus/procfs"

	"github.com/gangd/gangd/internal/launcher"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
)

// A launcher takes seconds to import PyTorch, so the guard sees it before its workers start. Later launchers are rare,
// and the interval grows to a hundredth of the run's age.
const (
	minGuardInterval = 500 * time.Millisecond
	maxGuardInterval = 10 * time.Second
)

// guard fails the run if a launcher that lacks gangd's modules would hang, or train a separate copy.
func (h Hook) guard(ctx context.Context, attempt runner.Attempt, perGPU bool) {
	began := time.Now()
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(min(max(time.Since(began)/100, minGuardInterval), maxGuardInterval)):
		}
		for _, pid := range h.Processes() {
			if message := inspect(pid, perGPU); message != "" {
				failure := runner.Failure{Attempt: attempt, Error: runner.Error{Class: "bad_input", Message: message}}
				h.Post(machine.RankMessage{Message: failure})
				return
			}
		}
	}
}

// inspect returns why a process cannot join the gang, or "". A process that cannot be read has probably exited.
func inspect(pid int, perGPU bool) string {
	process, err := procfs.NewProc(pid)
	if err != nil {
		return ""
	}
	argv, _ := process.CmdLine()
	command := launcher.Parse(argv)
	// A wrapper, such as env or uv, may still change the launcher's environment.
	if command.Name == "" || !strings.HasPrefix(path.Base(argv[0]), "python") {
		return ""
	}
	variables, _ := process.Environ()
	return whyCannotJoin(command, parseEnv(variables), perGPU)
}

func parseEnv(variables []string) map[string]string {
	env := make(map[string]string)
	for _, variable := range variables {
		name, value, _ := strings.Cut(variable, "=")
		env[name] = value
	}
	return env
}

// whyCannotJoin returns the problem and its remedy if a launcher with this environment cannot join the gang, or "".
func whyCannotJoin(command launcher.Command, env map[string]string, perGPU bool) string {
	const remedy = "because PYTHONPATH was replaced; keep its entries, as in PYTHONPATH=src:$PYTHONPATH"
	nodes := env["PET_NNODES"]
	if len(env) == 0 || nodes == "1" || env["GANGD_LAUNCHER"] != "" || strings.Contains(env["PYTHONPATH"], archiveName) {
		return ""
	}
	if perGPU {
		return fmt.Sprintf("-processes gpu replaces %s, and both together would train a separate copy on each GPU; omit one of them. "+
			"To run it on this node alone, set PET_NNODES=1", command.Name)
	}
	if env["PET_RDZV_ENDPOINT"] == "" { // the user has configured the rendezvous
		return ""
	}

	mayRunAlone := strings.HasPrefix(nodes, "1:")
	option := command.SingleNodeOption()
	switch {
	case option != "" && !mayRunAlone:
		return fmt.Sprintf("torchrun %[1]s cannot join several nodes; omit %[1]s", option)
	case option != "" && !command.Has("--standalone", "--rdzv-endpoint", "--rdzv_endpoint"):
		return "torchrun " + option + " cannot run alone, " + remedy + ", or add --standalone"
	case command.Name != launcher.DeepSpeed || command.Has("--hostfile", "-H"):
		return ""
	case mayRunAlone && command.Has("--num_nodes", "--node_rank", "--master_addr", "--master_port", "--include", "-i", "--exclude", "-e"):
		return ""
	}
	return "deepspeed cannot join the other nodes, " + remedy
}

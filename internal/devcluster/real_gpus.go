package devcluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"time"

	nomadapi "github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/internal/node/gpulist"
)

// listTimeout limits the time to list the host's GPUs. It allows for an NVIDIA driver without persistence mode, which
// takes seconds to initialize each GPU.
const listTimeout = 2 * time.Minute

// gangsPercent is how much of the host's CPU and memory the gangs get. The agents and the desktop need the rest.
const gangsPercent = 75

// findRealGPUs runs the device plugin to list the host's GPUs. It fails unless at least one is healthy.
func findRealGPUs(ctx context.Context, devicePlugin string) (gpulist.List, error) {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	var list gpulist.List
	cmd := exec.CommandContext(ctx, devicePlugin, gpulist.Argument)
	cmd.WaitDelay = time.Second
	out, err := runScript(cmd)
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return list, fmt.Errorf("the NVIDIA driver did not answer within %v: check nvidia-smi and dmesg", listTimeout)
	}
	if err != nil {
		return list, err
	}
	if err := json.Unmarshal([]byte(out), &list); err != nil {
		return list, fmt.Errorf("%s %s: %w", devicePlugin, gpulist.Argument, err)
	}
	if !slices.ContainsFunc(list.GPUs, func(g gpulist.GPU) bool { return g.Fault == "" }) {
		return list, fmt.Errorf("no GPU is healthy\n%s", strings.Join(Unavailable(list), "\n"))
	}
	return list, nil
}

// Unavailable returns one sentence for each GPU that cannot run gangs.
func Unavailable(list gpulist.List) (sentences []string) {
	for _, g := range list.GPUs {
		switch {
		case g.Fault != "":
			sentences = append(sentences, fmt.Sprintf("GPU %d is unhealthy: %s", g.Index, g.Fault))
		case g.ForeignUse != "":
			sentences = append(sentences, fmt.Sprintf("GPU %d takes no gangs for now: %s", g.Index, g.ForeignUse))
		}
	}
	return sentences
}

// WidestGang returns the maximum number of GPUs that one gang can get now. All GPUs of a gang must be the same model.
func WidestGang(list gpulist.List) (widest int) {
	free := make(map[string]int)
	for _, g := range list.GPUs {
		if g.Fault == "" && g.ForeignUse == "" {
			free[g.Model]++
			widest = max(widest, free[g.Model])
		}
	}
	return widest
}

// gpuShare is the CPU and memory allotted to each real GPU. The templates' defaults suit GPU servers: with them, no
// gang would fit on a workstation, and gangs on a large host would be OOM-killed despite free memory. Simulated nodes
// use the zero value, which keeps those defaults.
type gpuShare struct {
	gpus              int
	cpuMHz, memoryMiB int
}

// measureShare waits for the node, and divides the CPU and memory that Nomad has detected among the GPUs.
func (c *Cluster) measureShare(ctx context.Context, dir *workdir, nomad *nomadapi.Client) (gpuShare, error) {
	if err := c.awaitNomadNodes(ctx, dir); err != nil {
		return gpuShare{}, err
	}
	query := &nomadapi.QueryOptions{Params: map[string]string{"resources": "true"}}
	nodes, _, err := nomad.Nodes().List(query.WithContext(ctx))
	if err != nil {
		return gpuShare{}, err
	}
	if len(nodes) != 1 || nodes[0].NodeResources == nil {
		return gpuShare{}, errors.New("the node's CPU and memory are missing from Nomad's answer")
	}
	resources := nodes[0].NodeResources
	gpus := len(c.realGPUs.GPUs)
	return gpuShare{
		gpus:      gpus,
		cpuMHz:    int(resources.Cpu.CpuShares) * gangsPercent / 100 / gpus,
		memoryMiB: int(resources.Memory.MemoryMB) * gangsPercent / 100 / gpus,
	}, nil
}

// perGPUVariables returns HCL variables for the templates "jobspec" and "custom".
func (s gpuShare) perGPUVariables() string {
	if s == (gpuShare{}) {
		return ""
	}
	return fmt.Sprintf("cpu_per_gpu = %d\nmemory_per_gpu = %d\n", s.cpuMHz, s.memoryMiB)
}

// checkVariables returns HCL variables for the template of `gangd check`, whose memory defaults to 0.
func (s gpuShare) checkVariables() string {
	return fmt.Sprintf("memory = %d\n", s.gpus*s.memoryMiB)
}

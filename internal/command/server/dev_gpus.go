package server

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/devcluster"
	"github.com/gangd/gangd/internal/node/gpulist"
)

// describeRealGPUs returns a text such as "2 RTX4090-24GB (driver 580.65.06)".
func describeRealGPUs(list gpulist.List) string {
	var models []string
	counts := make(map[string]int)
	for _, g := range list.GPUs {
		if !slices.Contains(models, g.Model) {
			models = append(models, g.Model)
		}
		counts[g.Model]++
	}
	var parts []string
	for _, model := range models {
		parts = append(parts, fmt.Sprintf("%d %s", counts[model], model))
	}
	return fmt.Sprintf("%s (driver %s)", strings.Join(parts, " and "), list.DriverVersion)
}

// warnAboutRealGPUs warns about host conditions that would keep the suggested commands from working as expected.
func warnAboutRealGPUs(t *terminal.Terminal, list gpulist.List) {
	for _, sentence := range devcluster.Unavailable(list) {
		fmt.Fprintln(t.Err, "Warning:", display.Clean(sentence))
	}
	if _, set := os.LookupEnv("CUDA_VISIBLE_DEVICES"); set {
		fmt.Fprintln(t.Err, "Warning: CUDA_VISIBLE_DEVICES has no effect on the cluster. To keep gangs off a GPU, run gangd quarantine -start UUID.")
	}
	if _, err := exec.LookPath("python3"); err != nil {
		fmt.Fprintln(t.Err, "Warning: python3 is not on PATH, so gangd check will fail. Start gangd dev from an environment with PyTorch.")
	}
}

// showRealGPUCommands suggests commands whose gangs fit the host's GPUs.
func showRealGPUCommands(t *terminal.Terminal, list gpulist.List) {
	gpus := max(1, devcluster.WidestGang(list))
	fmt.Fprintf(t.Out, `  gangd check
  gangd run -gpus %[1]d -project= -- printenv CUDA_VISIBLE_DEVICES
  gangd run -gpus %[1]d -- python3 YOUR_SCRIPT.py
`, gpus)
	if python, err := exec.LookPath("python3"); err == nil {
		fmt.Fprintf(t.Out, "\ngangd check needs PyTorch for %s.\n", python)
	}
}

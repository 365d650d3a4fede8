package cluster

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/lookup"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/command/internal/view"
)

// NodesCommand implements "gangd nodes".
type NodesCommand struct {
	asJSON bool
}

// Describe returns the command's name and help text.
func (*NodesCommand) Describe() cmdline.Description {
	return cmdline.Description{
		Name:      "nodes",
		Arguments: " [NAME|ID]",
		Synopsis:  "Show nodes and their GPUs",
		Text: "Lists the nodes with their state and GPU load. Given a node name, ID or ID prefix,\n" +
			"shows that node's GPUs, the gangs that use them, and the models that its lanes have\n" +
			"parked in host RAM.",
	}
}

// Flags declares the command's options.
func (cmd *NodesCommand) Flags(_ *terminal.Terminal, flags *flag.FlagSet) {
	flags.BoolVar(&cmd.asJSON, "json", false, "Print the API response as JSON.")
}

// Check validates the options and arguments.
func (cmd *NodesCommand) Check(args []string) error {
	if len(args) > 1 {
		return errors.New("nodes takes one name or ID")
	}
	return nil
}

// Run executes the command, and returns its exit code.
func (cmd *NodesCommand) Run(ctx context.Context, t *terminal.Terminal, c *client.Client, args []string) int {
	cluster, err := c.Cluster(ctx)
	if err == nil {
		err = showNodes(t, cluster, args, cmd.asJSON)
	}
	if err != nil {
		return cmdline.Fail(ctx, t, err)
	}
	return exit.OK
}

func showNodes(t *terminal.Terminal, c client.Cluster, args []string, asJSON bool) error {
	switch {
	case len(args) == 1:
		n, err := lookup.Node(c.Nodes, args[0])
		if err != nil {
			return err
		}
		if asJSON {
			t.PrintJSON(n)
			return nil
		}
		showNode(t, n, c.Levels)
	case asJSON:
		t.PrintJSON(c)
	case len(c.Nodes) == 0:
		fmt.Fprintln(t.Out, "No nodes")
	default:
		fmt.Fprintln(t.Out, display.Table(nodeRows(t, c)))
	}
	return nil
}

func nodeRows(t *terminal.Terminal, c client.Cluster) [][]string {
	titles := []string{"ID", "Name"}
	showDatacenters := slices.ContainsFunc(c.Nodes, func(n client.NodeStatus) bool { return n.Datacenter != c.Nodes[0].Datacenter })
	if showDatacenters {
		titles = append(titles, "Datacenter")
	}
	for _, level := range c.Levels {
		titles = append(titles, capitalize(level))
	}
	rows := [][]string{slices.Concat(titles, []string{"State", "GPUs", "Free", "Warm", "Unhealthy", "Model"}, view.TelemetryTitles, []string{"Heartbeat", "Reserved for", "Reason"})}
	for _, n := range slices.SortedFunc(slices.Values(c.Nodes), view.CompareNodes) {
		row := []string{display.ShortID(n.ID), n.Name}
		if showDatacenters {
			row = append(row, cmp.Or(n.Datacenter, "-"))
		}
		for i := range c.Levels {
			row = append(row, domainAt(n, i))
		}
		row = append(row, n.State, fmt.Sprint(len(n.GPUs)), fmt.Sprint(n.Free), fmt.Sprint(warmGPUs(n)), fmt.Sprint(unhealthyGPUs(n)), gpuModels(n))
		row = append(row, view.TelemetryCells(n.Telemetry)...)
		rows = append(rows, append(row, heartbeatText(n), strings.Join(n.ReservedFor, ", "), display.Ellipsis(n.Why, 60)))
	}
	return rows
}

func capitalize(s string) string {
	if s == "" {
		return s
	}
	return strings.ToUpper(s[:1]) + s[1:]
}

func domainAt(n client.NodeStatus, level int) string {
	if level >= len(n.Domains) || n.Domains[level] == "" {
		return "-"
	}
	return n.Domains[level]
}

func unhealthyGPUs(n client.NodeStatus) int {
	count := 0
	for _, g := range n.GPUs {
		if !g.Healthy && g.Job == "" {
			count++
		}
	}
	return count
}

// gpuModels lists the distinct models of a node's GPUs. There is usually only one.
func gpuModels(n client.NodeStatus) string {
	var names []string
	for _, g := range n.GPUs {
		if !slices.Contains(names, g.Model) {
			names = append(names, g.Model)
		}
	}
	if len(names) == 0 {
		return "-"
	}
	return strings.Join(names, ", ")
}

func heartbeatText(n client.NodeStatus) string {
	if n.HeartbeatAgeMillis < 0 {
		return "never"
	}
	return display.Duration(time.Duration(n.HeartbeatAgeMillis)*time.Millisecond) + " ago"
}

func showNode(t *terminal.Terminal, n client.NodeStatus, levels []string) {
	pairs := [][2]string{
		{"ID", n.ID}, {"Name", n.Name}, {"State", n.State}, {"Reason", n.Why},
		{"Reserved for", strings.Join(n.ReservedFor, ", ")}, {"Datacenter", n.Datacenter},
	}
	for i, level := range levels {
		pairs = append(pairs, [2]string{capitalize(level), domainAt(n, i)})
	}
	fmt.Fprintln(t.Out, display.KeyValues(append(pairs, [][2]string{
		{"GPUs", fmt.Sprintf("%d%s (%d free%s, %d unhealthy%s)", len(n.GPUs), commonGPUText(n.GPUs), n.Free, warmSuffix(n), unhealthyGPUs(n), otherJobsSuffix(n))},
		{"GPU use", view.TelemetryText(n.Telemetry, len(n.GPUs))},
		{"CPU", freeCapacityText(n, cpuText)}, {"Memory", freeCapacityText(n, nodeMemoryText)}, {"Heartbeat", heartbeatText(n)},
	}...)))
	if len(n.GPUs) == 0 {
		return
	}
	faulty := slices.ContainsFunc(n.GPUs, func(g client.GPUStatus) bool { return g.Faults > 0 })
	rows := [][]string{append([]string{"Index", "UUID", "Model", "Memory", "NUMA", "Island", "Gang", "Lane", "Faults", "Health"}, view.TelemetryTitles...)}
	var reasons []string
	for _, g := range n.GPUs {
		model := ""
		memory := ""
		faults := ""
		if commonGPUText(n.GPUs) == "" {
			model = g.Model
			memory = display.Memory(g.MemoryMiB)
		}
		if faulty {
			faults = fmt.Sprint(g.Faults)
		}
		if !g.Healthy && g.Job == "" && g.Reason != "" {
			reasons = append(reasons, fmt.Sprintf("%d: %s", g.Index, display.Clean(g.Reason)))
		}
		rows = append(rows, append([]string{
			fmt.Sprint(g.Index), g.UUID, model, memory, fmt.Sprint(g.NUMA), fmt.Sprint(g.Island),
			gangCell(g), view.ShortLane(g.Lane), faults, healthCell(g),
		}, view.TelemetryCells(g.Telemetry)...))
	}
	t.Section("GPUs", display.Table(rows))
	t.Section("Parking", view.ParkingTable(n.Parking))
	t.Section("Unhealthy GPUs", strings.Join(reasons, "\n"))
}

// commonGPUText returns the model and memory size that all GPUs share, so that their table need not repeat them. It
// returns "" if they differ.
func commonGPUText(gpus []client.GPUStatus) string {
	if len(gpus) == 0 || slices.ContainsFunc(gpus, func(g client.GPUStatus) bool {
		return g.Model != gpus[0].Model || g.MemoryMiB != gpus[0].MemoryMiB
	}) {
		return ""
	}
	return fmt.Sprintf(" x %s, %s", gpus[0].Model, display.Memory(gpus[0].MemoryMiB))
}

// gangCell returns the gang that uses a GPU, or "(warm)" if the GPU is in an idle lane that still has its weights
// loaded.
func gangCell(g client.GPUStatus) string {
	if inIdleLane(g) {
		return "(warm)"
	}
	return g.Gang
}

// inIdleLane reports whether a GPU is in a lane without a gang. It excludes the GPUs of a lost lane, which are reported
// as unhealthy.
func inIdleLane(g client.GPUStatus) bool { return g.Gang == "" && g.Lane != "" && g.Healthy }

// warmGPUs counts a node's free GPUs that are in idle lanes.
func warmGPUs(n client.NodeStatus) int {
	count := 0
	for _, g := range n.GPUs {
		if inIdleLane(g) {
			count++
		}
	}
	return min(count, n.Free) // a node that takes no work has no free GPUs
}

// warmSuffix returns the note on how many of the free GPUs are warm.
func warmSuffix(n client.NodeStatus) string {
	if warmGPUs(n) == 0 {
		return ""
	}
	return fmt.Sprintf(", %d of them warm", warmGPUs(n))
}

// otherJobsSuffix returns the note on how many GPUs other Nomad jobs use.
func otherJobsSuffix(n client.NodeStatus) string {
	used := 0
	for _, g := range n.GPUs {
		if g.Job != "" {
			used++
		}
	}
	if used == 0 {
		return ""
	}
	return fmt.Sprintf(", %d used by other jobs", used)
}

// freeCapacityText describes a node's free CPU or free memory. format selects one of the two, and formats it.
// freeCapacityText returns "" if the node's resources are unknown.
func freeCapacityText(n client.NodeStatus, format func(client.Resources) string) string {
	if n.Resources == nil {
		return ""
	}
	s := fmt.Sprintf("%s of %s free", format(n.Resources.Free), format(n.Resources.Capacity))
	if warm := format(n.Resources.Warm); warm != format(client.Resources{}) {
		s += fmt.Sprintf(", %s of it in warm lanes", warm)
	}
	if n.Resources.OtherJobs != (client.Resources{}) {
		s += fmt.Sprintf("; other jobs use %s", format(n.Resources.OtherJobs))
	}
	return s
}

func cpuText(r client.Resources) string { return fmt.Sprintf("%d MHz", r.CPUMHz) }

// nodeMemoryText formats memory to a tenth of a GiB, which is precise enough for a node.
func nodeMemoryText(r client.Resources) string {
	return strings.TrimSuffix(fmt.Sprintf("%.1f", float64(r.MemoryMiB)/(1<<10)), ".0") + " GiB"
}

func healthCell(g client.GPUStatus) string {
	switch {
	case g.Healthy:
		return "ok"
	case g.Job != "":
		return g.Reason
	}
	return "unhealthy"
}

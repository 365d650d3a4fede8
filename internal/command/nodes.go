package command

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
)

// NodesCommand implements "gangd nodes".
type NodesCommand struct {
	asJSON bool
}

// Describe returns the command's name and help text.
func (*NodesCommand) Describe() Description {
	return Description{
		Name:      "nodes",
		Arguments: " [NAME|ID]",
		Synopsis:  "Show nodes and their GPUs",
		Text: "Lists the nodes with their state and GPU load. Given a node name, ID or ID prefix,\n" +
			"shows that node's GPUs, the gangs that use them, and the models that its lanes have\n" +
			"parked in host RAM.",
	}
}

// Flags declares the command's options.
func (cmd *NodesCommand) Flags(_ *terminal, flags *flag.FlagSet) {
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
func (cmd *NodesCommand) Run(ctx context.Context, t *terminal, c *client.Client, args []string) int {
	answer, err := c.Cluster(ctx)
	if err == nil {
		err = t.showNodes(answer, args, cmd.asJSON)
	}
	if err != nil {
		return t.fail(ctx, err)
	}
	return exitOK
}

func (t *terminal) showNodes(c client.Cluster, args []string, asJSON bool) error {
	switch {
	case len(args) == 1:
		n, err := findNode(c.Nodes, args[0])
		if err != nil {
			return err
		}
		if asJSON {
			t.printJSON(n)
			return nil
		}
		t.showNode(n, c.Levels)
	case asJSON:
		t.printJSON(c)
	case len(c.Nodes) == 0:
		fmt.Fprintln(t.out, "No nodes")
	default:
		fmt.Fprintln(t.out, table(t.nodeRows(c)))
	}
	return nil
}

func findNode(nodes []client.NodeStatus, name string) (client.NodeStatus, error) {
	ambiguous := &ambiguousError{what: "nodes", prefix: name}
	var found client.NodeStatus
	for _, n := range nodes {
		if n.Name == name || n.ID == name {
			return n, nil
		}
		if !strings.HasPrefix(n.ID, name) {
			continue
		}
		found = n
		if ambiguous.total++; ambiguous.total <= maxCandidates {
			ambiguous.candidates = append(ambiguous.candidates, clean(n.ID+"  "+n.Name))
		}
	}
	switch ambiguous.total {
	case 0:
		return found, fmt.Errorf("no node matches the name or ID prefix %q", name)
	case 1:
		return found, nil
	}
	return found, ambiguous
}

func (t *terminal) nodeRows(c client.Cluster) [][]string {
	title := []string{"ID", "Name"}
	datacenters := slices.ContainsFunc(c.Nodes, func(n client.NodeStatus) bool { return n.Datacenter != c.Nodes[0].Datacenter })
	if datacenters {
		title = append(title, "Datacenter")
	}
	for _, level := range c.Levels {
		title = append(title, titled(level))
	}
	rows := [][]string{slices.Concat(title, []string{"State", "GPUs", "Free", "Warm", "Unhealthy", "Model"}, telemetryTitles, []string{"Heartbeat", "Reason"})}
	for _, n := range slices.SortedFunc(slices.Values(c.Nodes), byPlace) {
		row := []string{short(n.ID), n.Name}
		if datacenters {
			row = append(row, cmp.Or(n.Datacenter, "-"))
		}
		for i := range c.Levels {
			row = append(row, domainAt(n, i))
		}
		row = append(row, n.State, fmt.Sprint(len(n.GPUs)), fmt.Sprint(n.Free), fmt.Sprint(warm(n)), fmt.Sprint(bad(n)), models(n))
		rows = append(rows, slices.Concat(row, telemetryCells(n.Telemetry), []string{heard(n), ellipsis(n.Why, 60)}))
	}
	return rows
}

// byPlace orders nodes by their domains and then by name, numbers in names by
// their value: n-9 comes before n-10.
func byPlace(a, b client.NodeStatus) int {
	return cmp.Or(byNumbers(a.Datacenter, b.Datacenter), slices.CompareFunc(a.Domains, b.Domains, byNumbers), byNumbers(a.Name, b.Name), cmp.Compare(a.ID, b.ID))
}

func byNumbers(a, b string) int {
	for a != "" && b != "" {
		x, y := leading(a), leading(b)
		if digits(x) && digits(y) {
			m, n := strings.TrimLeft(x, "0"), strings.TrimLeft(y, "0")
			if c := cmp.Or(cmp.Compare(len(m), len(n)), cmp.Compare(m, n)); c != 0 {
				return c
			}
		} else if c := cmp.Compare(x, y); c != 0 {
			return c
		}
		a, b = a[len(x):], b[len(y):]
	}
	return cmp.Compare(len(a), len(b))
}

// leading is the run of digits, or of anything else, that a text begins with.
func leading(s string) string {
	for i := range s {
		if digits(s[i:i+1]) != digits(s[:1]) {
			return s[:i]
		}
	}
	return s
}

func digits(s string) bool { return s[0] >= '0' && s[0] <= '9' }

func titled(s string) string {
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

func bad(n client.NodeStatus) int {
	count := 0
	for _, g := range n.GPUs {
		if !g.Healthy && g.Job == "" {
			count++
		}
	}
	return count
}

// models lists the models of a node's GPUs, which are mostly one.
func models(n client.NodeStatus) string {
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

func heard(n client.NodeStatus) string {
	if n.HeartbeatAgeMillis < 0 {
		return "never"
	}
	return duration(time.Duration(n.HeartbeatAgeMillis)*time.Millisecond) + " ago"
}

func (t *terminal) showNode(n client.NodeStatus, levels []string) {
	pairs := [][2]string{{"ID", n.ID}, {"Name", n.Name}, {"State", n.State}, {"Reason", n.Why}, {"Datacenter", n.Datacenter}}
	for i, level := range levels {
		pairs = append(pairs, [2]string{titled(level), domainAt(n, i)})
	}
	fmt.Fprintln(t.out, keyValues(append(pairs, [][2]string{
		{"GPUs", fmt.Sprintf("%d%s (%d free%s, %d unhealthy%s)", len(n.GPUs), alike(n.GPUs), n.Free, ofWarm(n), bad(n), ofJobs(n))},
		{"GPU use", telemetryText(n.Telemetry, len(n.GPUs))},
		{"CPU", room(n, cpuText)}, {"Memory", room(n, roomMemoryText)}, {"Heartbeat", heard(n)},
	}...)))
	if len(n.GPUs) == 0 {
		return
	}
	faulty := slices.ContainsFunc(n.GPUs, func(g client.GPUStatus) bool { return g.Faults > 0 })
	rows := [][]string{append([]string{"Index", "UUID", "Model", "Memory", "NUMA", "Island", "Gang", "Lane", "Faults", "Health"}, telemetryTitles...)}
	var reasons []string
	for _, g := range n.GPUs {
		model, memory, faults := "", "", ""
		if alike(n.GPUs) == "" {
			model, memory = g.Model, memoryText(g.MemoryMiB)
		}
		if faulty {
			faults = fmt.Sprint(g.Faults)
		}
		if !g.Healthy && g.Job == "" && g.Reason != "" {
			reasons = append(reasons, fmt.Sprintf("%d: %s", g.Index, clean(g.Reason)))
		}
		rows = append(rows, append([]string{
			fmt.Sprint(g.Index), g.UUID, model, memory, fmt.Sprint(g.NUMA), fmt.Sprint(g.Island),
			gangOn(g), shortLane(g.Lane), faults, health(g),
		}, telemetryCells(g.Telemetry)...))
	}
	t.section("GPUs", table(rows))
	t.section("Parking", parkingTable(n.Parking))
	t.section("Unhealthy GPUs", strings.Join(reasons, "\n"))
}

// alike names the model and the memory of GPUs that all have the same: the table then
// need not repeat them.
func alike(gpus []client.GPUStatus) string {
	if len(gpus) == 0 || slices.ContainsFunc(gpus, func(g client.GPUStatus) bool {
		return g.Model != gpus[0].Model || g.MemoryMiB != gpus[0].MemoryMiB
	}) {
		return ""
	}
	return fmt.Sprintf(" x %s, %s", gpus[0].Model, memoryText(gpus[0].MemoryMiB))
}

// gangOn is whose a GPU is. The lane of an idle one has its weights loaded, and waits
// for the next gang.
func gangOn(g client.GPUStatus) string {
	if inIdleLane(g) {
		return "(warm)"
	}
	return g.Gang
}

// inIdleLane excludes the GPUs of a lost lane, which are reported as unhealthy.
func inIdleLane(g client.GPUStatus) bool { return g.Gang == "" && g.Lane != "" && g.Healthy }

// warm counts the free GPUs of lanes that are idle.
func warm(n client.NodeStatus) int {
	count := 0
	for _, g := range n.GPUs {
		if inIdleLane(g) {
			count++
		}
	}
	return min(count, n.Free) // a node that takes no work has no free GPUs
}

// ofWarm says how many of the free GPUs are warm.
func ofWarm(n client.NodeStatus) string {
	if warm(n) == 0 {
		return ""
	}
	return fmt.Sprintf(", %d of them warm", warm(n))
}

// ofJobs says how many GPUs other jobs hold, as the end of a list.
func ofJobs(n client.NodeStatus) string {
	held := 0
	for _, g := range n.GPUs {
		if g.Job != "" {
			held++
		}
	}
	if held == 0 {
		return ""
	}
	return fmt.Sprintf(", %d used by other jobs", held)
}

// room says what is left of something that a node has; it is empty where Nomad
// does not tell.
func room(n client.NodeStatus, text func(client.Resources) string) string {
	if n.Resources == nil {
		return ""
	}
	s := fmt.Sprintf("%s of %s free", text(n.Resources.Free), text(n.Resources.Capacity))
	if n.Resources.OtherJobs != (client.Resources{}) {
		s += fmt.Sprintf("; other jobs use %s", text(n.Resources.OtherJobs))
	}
	return s
}

func cpuText(r client.Resources) string { return fmt.Sprintf("%d MHz", r.CPUMHz) }

// roomMemoryText tells what a node has left to a tenth of a GiB: nobody counts in less.
func roomMemoryText(r client.Resources) string {
	return strings.TrimSuffix(fmt.Sprintf("%.1f", float64(r.MemoryMiB)/(1<<10)), ".0") + " GiB"
}

func health(g client.GPUStatus) string {
	switch {
	case g.Healthy:
		return "ok"
	case g.Job != "":
		return g.Reason
	}
	return "unhealthy"
}

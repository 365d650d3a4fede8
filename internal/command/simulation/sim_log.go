package simulation

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/sim"
)

// simLog prints a simulation as a readable log, and its summary as tables.
type simLog struct {
	out io.Writer
	// nameWidth is the length of the longest gang name.
	nameWidth     int
	tiers         []string
	printedHeader bool
	// nodeEvents holds the node and GPU events that have not been printed yet, in time order.
	nodeEvents []config.ScenarioEvent
}

func newSimLog(out io.Writer, s *config.Scenario) *simLog {
	l := &simLog{out: out, nameWidth: len("Gang")}
	for _, g := range s.Gangs {
		l.nameWidth = max(l.nameWidth, len(g.ID))
	}
	for _, t := range s.Rules.Tiers {
		l.tiers = append(l.tiers, t.Name)
	}
	l.nodeEvents = slices.DeleteFunc(slices.Clone(s.Events), func(e config.ScenarioEvent) bool { return e.Kind == config.Cancel })
	slices.SortStableFunc(l.nodeEvents, func(a, b config.ScenarioEvent) int { return cmp.Compare(a.At, b.At) })
	return l
}

func (l *simLog) printRecord(r sim.Record) error {
	if !l.printedHeader {
		l.printedHeader = true
		if err := l.printLine("Time", "Gang", "Event", "Detail"); err != nil {
			return err
		}
	}
	for ; len(l.nodeEvents) > 0 && l.nodeEvents[0].At <= r.At; l.nodeEvents = l.nodeEvents[1:] {
		e := l.nodeEvents[0]
		if err := l.printLine(clockText(e.At), "", strings.ReplaceAll(string(e.Kind), "_", " "), nodeEventText(e)); err != nil {
			return err
		}
	}
	if s, isSummary := r.Fact.(*sim.Summary); isSummary {
		for _, d := range s.Downloads {
			text := fmt.Sprintf("%s: %d nodes by %s, %.2f copies from the origin", d.Model, d.Downloads, clockText(time.Duration(d.Completed)), d.OriginCopies)
			if err := l.printLine(clockText(r.At), "", "downloaded", text); err != nil {
				return err
			}
		}
		return l.printSummary(s)
	}
	return l.printLine(clockText(r.At), string(r.Gang), strings.ReplaceAll(r.Fact.Event(), "_", " "), factText(r.Fact))
}

func (l *simLog) printLine(at, id, event, text string) error {
	line := fmt.Sprintf("%10s  %-*s  %-12s  %s", at, l.nameWidth, id, event, text)
	_, err := fmt.Fprintln(l.out, strings.TrimRight(line, " "))
	return err
}

// clockText formats a simulated time, to the millisecond.
func clockText(d time.Duration) string { return d.Round(time.Millisecond).String() }

// nodeEventText describes the node or GPU that an event affects.
func nodeEventText(e config.ScenarioEvent) string {
	switch e.Kind {
	case config.GPUBad, config.GPUOK:
		return fmt.Sprintf("%s[%d]", e.Node, e.GPU)
	case config.SpotNotice:
		return fmt.Sprintf("%s, terminates in %s", e.Node, clockText(e.Notice))
	case config.Slow:
		return fmt.Sprintf("%s, slowdown factor %g", e.Node, e.Factor)
	}
	return e.Node
}

func factText(f sim.Fact) string {
	switch f := f.(type) {
	case sim.Submitted:
		return fmt.Sprintf("%s, %s, tenant %s", f.Tier, display.Count(f.GPUs, "GPU"), f.Tenant)
	case sim.WarmupSubmitted:
		return fmt.Sprintf("%s, %s, for min_warm of model %s", f.Tier, display.Count(f.GPUs, "GPU"), f.Model)
	case sim.Rejected:
		return f.Reason
	case sim.Pending:
		return fmt.Sprintf("%s: %s", f.Code, f.Reason)
	case sim.Reserved:
		text := "to start at " + clockText(time.Duration(f.Start))
		if f.MovedBy != "" {
			text += ", moved by " + f.MovedBy
		}
		return text
	case sim.Started:
		return startedText(f)
	case sim.Preempting:
		return fmt.Sprintf("for %s, %s", f.For, f.Mode)
	case sim.Moving:
		if f.For == "" {
			return "to faster GPUs"
		}
		return "for " + string(f.For)
	case sim.CalledOff:
		return "keeps running"
	case sim.Checkpointed:
		return clockText(time.Duration(f.Done)) + " done"
	case sim.Resizing:
		return fmt.Sprintf("from %d to %s", f.From, display.Count(f.To, "GPU"))
	case sim.Stopped:
		text := string(f.Cause)
		if f.Lost > 0 {
			text += ", " + strconv.FormatFloat(math.Round(10*float64(f.Lost))/10, 'f', -1, 64) + " GPU-seconds lost"
		}
		return text
	case sim.Finished:
		return string(f.Outcome)
	}
	return ""
}

// maxMembersShown is the most members whose placement a log line lists.
const maxMembersShown = 4

func startedText(f sim.Started) string {
	var b strings.Builder
	fmt.Fprintf(&b, "attempt %d on %s:", f.Attempt, display.Count(f.GPUs, "GPU"))
	for i, m := range f.Members {
		if i == maxMembersShown {
			fmt.Fprintf(&b, " and %d more", len(f.Members)-i)
			break
		}
		fmt.Fprintf(&b, " %s[%s]", m.Node, display.Ranges(m.GPUs))
	}
	if f.Warm > 0 {
		fmt.Fprintf(&b, ", %d warm", f.Warm)
	}
	if f.Woken > 0 {
		fmt.Fprintf(&b, ", %d woken", f.Woken)
	}
	if f.ResumedFrom > 0 {
		fmt.Fprintf(&b, ", resuming from %s", clockText(time.Duration(f.ResumedFrom)))
	}
	if f.Download > 0 {
		fmt.Fprintf(&b, " after a download of %s", clockText(time.Duration(f.Download)))
	}
	return b.String()
}

func (l *simLog) printSummary(s *sim.Summary) error {
	g := s.GPUSeconds
	totals := [][2]string{
		{"Makespan", clockText(time.Duration(s.Makespan))},
		{"Capacity", gpuAmount(g.Capacity)},
		{"Utilization", fmt.Sprintf("%.1f%%", 100*float64(s.Utilization))},
		{"Useful", gpuAmount(g.Useful)}, {"Lost", gpuAmount(g.Lost)}, {"Wasted", gpuAmount(g.Wasted)},
		{"Loading", gpuAmount(g.Loading)}, {"Saving", gpuAmount(g.Saving)},
		{"Idle with gangs pending", gpuAmount(g.IdleWhilePending)},
		{"Preemptions", fmt.Sprint(s.Preemptions)},
	}
	if s.Moves > 0 {
		totals = append(totals, [2]string{"Of which moves", fmt.Sprint(s.Moves)})
	}
	if d := s.Deadlines; d != nil {
		totals = append(totals, [2]string{"Deadlines missed", fmt.Sprintf("%d of %d", d.Missed, d.Gangs)})
	}
	_, err := fmt.Fprintf(l.out, "\n%s\n", display.KeyValues(totals))
	if err != nil || len(s.PerTier) == 0 {
		return err
	}
	tiers := [][]string{{"Tier", "Gangs", "Started", "Mean first wait", "p50", "p99", "Target met"}}
	for _, name := range l.tiers {
		if t, hasGangs := s.PerTier[name]; hasGangs {
			tiers = append(tiers, []string{name, fmt.Sprint(t.Gangs), fmt.Sprint(t.Started),
				waitText(t.MeanWait), waitText(t.P50Wait), waitText(t.P99Wait), shareText(t.TargetMet)})
		}
	}
	_, err = fmt.Fprintf(l.out, "\n%s\n\n%s\n", display.Table(tiers), display.Table(tenantRows(s)))
	return err
}

// tenantRows lists each organization's totals followed by its tenants, and then the tenants without an organization.
func tenantRows(s *sim.Summary) [][]string {
	rows := [][]string{{"Organization", "Tenant", "GPU-seconds", "Mean first wait", "p99"}}
	add := func(organization, tenant string, t sim.TenantSummary) {
		rows = append(rows, []string{organization, tenant, amountText(t.GPUSeconds), waitText(t.MeanWait), waitText(t.P99Wait)})
	}
	tenants := slices.Sorted(maps.Keys(s.PerTenant))
	for _, org := range append(slices.Sorted(maps.Keys(s.PerOrganization)), "") {
		if org != "" {
			add(org, "(total)", s.PerOrganization[org])
		}
		for _, name := range tenants {
			if t := s.PerTenant[name]; t.Organization == org {
				add(org, name, t)
			}
		}
	}
	return rows
}

func amountText(a sim.Amount) string { return fmt.Sprintf("%.0f", float64(a)) }

func gpuAmount(a sim.Amount) string { return amountText(a) + " GPU-seconds" }

func waitText(s *sim.Seconds) string {
	if s == nil {
		return "-"
	}
	return display.Duration(time.Duration(*s))
}

func shareText(a *sim.Amount) string {
	if a == nil {
		return ""
	}
	return fmt.Sprintf("%.1f%%", 100*float64(*a))
}

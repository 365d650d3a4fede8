package simulation

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/lookup"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/replay"
	"github.com/gangd/gangd/internal/sim"
)

// replayLog prints a recording as a readable log: each event and, indented below it, the scheduler's decisions.
type replayLog struct {
	out           io.Writer
	asJSON        bool // if set, the recording's own lines are printed instead
	quiet         bool // if set, nothing is printed
	printedHeader bool
	// explainID is the ID or ID prefix from -explain. histories holds the log rows of each gang that matches it.
	explainID string
	histories map[gang.ID][][]string

	// nodeNames maps node IDs to names.
	nodeNames map[string]string
	last      replay.Step
	decisions int
	// until is the time at which -at stopped the replay, if that was between two events.
	until time.Time
}

// currentTime returns the time that the replay has reached. Without events, that is the start of the recording.
func (l *replayLog) currentTime(start time.Time) time.Time {
	switch {
	case !l.until.IsZero():
		return l.until
	case l.last.N > 0:
		return l.last.At
	}
	return start
}

// addStep prints a step. text is its line in the recording.
func (l *replayLog) addStep(s replay.Step, text []byte) error {
	l.last = s
	l.decisions += len(s.Decisions)
	if l.asJSON {
		_, err := l.out.Write(text)
		return err
	}
	if err := l.printEvent(s, s.Event); err != nil {
		return err
	}
	if s.Refused != "" {
		if err := l.addLine(s.At, "", "  refused", s.Refused); err != nil {
			return err
		}
	}
	for _, d := range s.Decisions {
		if err := l.printDecision(s.At, d); err != nil {
			return err
		}
	}
	return nil
}

// addLine prints one line of the log, and adds it to the gang's history if -explain selects the gang.
func (l *replayLog) addLine(at time.Time, id gang.ID, event, text string) error {
	event = strings.ReplaceAll(event, "_", " ")
	when := at.UTC().Format("01-02 15:04:05.000")
	number := fmt.Sprint(l.last.N)
	if l.matches(id) {
		if l.histories[id] == nil {
			l.histories[id] = [][]string{{"No", "Time", "Event", "Detail"}}
		}
		l.histories[id] = append(l.histories[id], []string{number, when, event, text})
	}
	if l.quiet {
		return nil
	}
	if !l.printedHeader {
		l.printedHeader = true
		if err := l.print("No", "Time (UTC)", "Gang", "Event", "Detail"); err != nil {
			return err
		}
	}
	return l.print(number, when, string(id), event, text)
}

// matches reports whether a gang matches the ID or ID prefix from -explain.
func (l *replayLog) matches(id gang.ID) bool {
	return l.explainID != "" && id != "" && strings.HasPrefix(string(id), l.explainID)
}

// resolve returns the gang that -explain selects. As in an agent, a prefix with several matches selects the only
// pending or running one.
func (l *replayLog) resolve(s scheduler.Snapshot) (gang.ID, error) {
	found := make(map[gang.ID]string)
	for id := range l.histories {
		found[id] = "inactive"
	}
	var active []gang.ID
	addActive := func(id gang.ID, state string) {
		if l.matches(id) {
			found[id] = state
			active = append(active, id)
		}
	}
	for _, w := range s.Waiting {
		addActive(w.Gang.ID, "pending")
	}
	for _, r := range s.Runs {
		addActive(r.ID, "running")
	}
	ids := slices.Sorted(maps.Keys(found))
	switch _, isFullID := found[gang.ID(l.explainID)]; {
	case isFullID:
		return gang.ID(l.explainID), nil
	case len(ids) == 0:
		return "", fmt.Errorf("gang %s does not appear in the recording up to this point", l.explainID)
	case len(ids) == 1:
		return ids[0], nil
	case len(active) == 1:
		return active[0], nil
	}
	ambiguous := &lookup.AmbiguousError{Noun: "gangs", Prefix: l.explainID, Total: len(ids)}
	for _, id := range ids[:min(len(ids), lookup.MaxCandidates)] {
		ambiguous.Candidates = append(ambiguous.Candidates, fmt.Sprintf("%s  %s", id, found[id]))
	}
	return "", ambiguous
}

func (l *replayLog) print(number, at, id, event, text string) error {
	_, err := fmt.Fprintln(l.out, strings.TrimRight(fmt.Sprintf("%6s  %-18s  %-20s  %-12s  %s", number, at, id, event, display.Clean(text)), " "))
	return err
}

// printEvent prints an event.
func (l *replayLog) printEvent(s replay.Step, ev scheduler.Event) error {
	switch ev := ev.(type) {
	case scheduler.Together:
		return l.printEvents(s, ev)
	case scheduler.Tick:
		if len(s.Decisions) == 0 {
			return nil // omit the many ticks that change nothing
		}
	case scheduler.Reorder:
		reordered := slices.SortedFunc(slices.Values(ev), func(a, b scheduler.Place) int { return cmp.Compare(a.Seq, b.Seq) })
		for i, place := range reordered {
			if err := l.addLine(s.At, place.ID, "reorder", fmt.Sprintf("to position %d of %d reordered gangs", i+1, len(reordered))); err != nil {
				return err
			}
		}
		return nil
	}
	id, text := l.eventText(ev)
	return l.addLine(s.At, id, replay.Kind(ev), text)
}

// printEvents prints a batch of events. It combines consecutive releases of one attempt into a single line.
func (l *replayLog) printEvents(s replay.Step, all []scheduler.Event) error {
	for i := 0; i < len(all); i++ {
		first, isRelease := all[i].(scheduler.Release)
		if !isRelease {
			if err := l.printEvent(s, all[i]); err != nil {
				return err
			}
			continue
		}
		members := []int{first.Seat.Member}
		for ; i+1 < len(all); i++ {
			next, isRelease := all[i+1].(scheduler.Release)
			if !isRelease || next.Seat.ID != first.Seat.ID || next.Seat.Attempt != first.Seat.Attempt {
				break
			}
			members = append(members, next.Seat.Member)
		}
		if err := l.addLine(s.At, first.Seat.ID, replay.Kind(first), releaseText(first.Seat.Attempt, members)); err != nil {
			return err
		}
	}
	return nil
}

func releaseText(attempt int, members []int) string {
	word := "member"
	if len(members) > 1 {
		word = "members"
	}
	return fmt.Sprintf("attempt %d, %s %s", attempt, word, display.Ranges(members))
}

// eventText returns the gang that an event concerns, if any, and a description of the event.
func (l *replayLog) eventText(ev scheduler.Event) (gang.ID, string) {
	attempt := func(n int) string { return fmt.Sprintf("attempt %d", n) }
	switch ev := ev.(type) {
	case scheduler.NodeSet:
		l.recordName(ev.Node)
		return "", nodeText(ev.Node)
	case scheduler.NodeGone:
		return "", l.nameOf(ev.ID)
	case scheduler.Submit:
		g := ev.Gang
		text := fmt.Sprintf("%s, %s, tenant %s, for attempt %d", g.Spec.Tier, display.Count(g.Spec.GPUs, "GPU"), g.Spec.Tenant, g.Attempt)
		if g.Done > 0 {
			text += ", resuming from " + clockText(g.Done)
		}
		if g.Lost > 0 {
			text += ", after losing " + clockText(g.Lost)
		}
		return g.ID, text
	case scheduler.Withdraw:
		return ev.ID, ""
	case scheduler.Adopt:
		return ev.Gang.ID, l.placedText(ev.Gang.Attempt, ev.Placement)
	case scheduler.Occupy:
		return ev.Seat.ID, l.placedText(ev.Seat.Attempt, gang.Placement{ev.Place})
	case scheduler.Began:
		return ev.ID, attempt(ev.Attempt)
	case scheduler.Unsaved:
		return ev.ID, attempt(ev.Attempt)
	case scheduler.Ending:
		return ev.ID, attempt(ev.Attempt)
	case scheduler.Hold:
		if !ev.Held {
			return ev.ID, "released"
		}
		return ev.ID, ""
	case scheduler.Past:
		return "", fmt.Sprintf("tenant %s has a past usage of %.1f GPUs", ev.Tenant, ev.GPUs)
	case scheduler.Release:
		return ev.Seat.ID, releaseText(ev.Seat.Attempt, []int{ev.Seat.Member})
	case scheduler.WindowSet:
		return "", l.windowText(ev.Window)
	case scheduler.Reconfigure:
		return "", "configuration reloaded"
	case scheduler.ModelLoad:
		return "", fmt.Sprintf("%s loads in %s", ev.Model, clockText(ev.Load))
	case scheduler.ModelWake:
		return "", fmt.Sprintf("%s wakes in %s", gang.ModelOfLaneKey(ev.Model), clockText(ev.Wake))
	case scheduler.Parked:
		return "", l.parkedText(ev)
	case scheduler.Progress:
		return ev.ID, fmt.Sprintf("attempt %d, %s remaining", ev.Attempt, clockText(ev.Remaining))
	case scheduler.WindowGone:
		return "", ev.Name
	case scheduler.Saved:
		text := fmt.Sprintf("attempt %d, %s done", ev.Attempt, clockText(ev.Done))
		if ev.Cost > 0 {
			text += ", saves in " + clockText(ev.Cost)
		}
		return ev.ID, text
	}
	return "", ""
}

// windowText describes the scope and time of a maintenance window.
func (l *replayLog) windowText(w scheduler.Window) string {
	where := "all nodes"
	switch {
	case len(w.Nodes) > 0:
		names := make([]string, len(w.Nodes))
		for i, id := range w.Nodes {
			names[i] = l.nameOf(id)
		}
		where = strings.Join(names, ", ")
	case w.Level != "":
		where = w.Level + " " + w.Domain
	}
	if len(w.Tenants) > 0 {
		where += " for " + strings.Join(w.Tenants, " and ")
	}
	const form = "01-02 15:04:05"
	return fmt.Sprintf("%s, %s, from %s to %s", w.Name, where, w.From.UTC().Format(form), w.Until.UTC().Format(form))
}

func nodeText(n cluster.Spec) string {
	healthy := 0
	for _, g := range n.GPUs {
		if g.Healthy {
			healthy++
		}
	}
	text := fmt.Sprintf("%s in %s: %d of %d GPUs healthy", n.Name, strings.Join(n.Domains, "/"), healthy, len(n.GPUs))
	if n.Name == "" {
		text = fmt.Sprintf("%s: no GPUs reported", display.ShortID(n.ID))
	}
	switch {
	case !n.GoneAt.IsZero():
		text += ", terminates at " + n.GoneAt.UTC().Format("15:04:05")
	case n.Draining:
		text += ", draining"
	case !n.Schedulable:
		text += ", unschedulable"
	}
	if n.Why != "" {
		text += ": " + n.Why
	}
	return text
}

func (l *replayLog) placedText(attempt int, p gang.Placement) string {
	return startedText(sim.Started{Attempt: attempt, GPUs: p.GPUs(), Members: l.members(p)})
}

// recordName remembers the name of a node.
func (l *replayLog) recordName(n cluster.Spec) {
	if n.Name != "" {
		l.nodeNames[n.ID] = n.Name
	}
}

// nameOf returns the name of a node, or its short ID if the name is unknown.
func (l *replayLog) nameOf(id string) string {
	if name := l.nodeNames[id]; name != "" {
		return name
	}
	return display.ShortID(id)
}

// members returns a placement with node names in place of node IDs.
func (l *replayLog) members(p gang.Placement) sim.Members {
	out := make(sim.Members, len(p))
	for i, m := range p {
		out[i] = gang.Member{Node: l.nameOf(m.Node), GPUs: m.GPUs}
	}
	return out
}

// maxGangsShown is the most gangs that are listed for one wait decision, and the most decisions for one divergence.
const maxGangsShown = 4

// printDecision prints a decision.
func (l *replayLog) printDecision(at time.Time, d scheduler.Decision) error {
	kind := "  " + replay.Kind(d)
	if wait, isWait := d.(scheduler.Wait); isWait {
		return l.printWait(at, kind, wait)
	}
	id, text := l.decisionText(d)
	return l.addLine(at, id, kind, text)
}

// decisionText describes a decision about a single gang.
func (l *replayLog) decisionText(d scheduler.Decision) (gang.ID, string) {
	switch d := d.(type) {
	case scheduler.Start:
		return d.ID, startedText(sim.Started{
			Attempt: d.Attempt, GPUs: d.GPUs, Members: l.members(d.Placement), Warm: d.Warm, ResumedFrom: sim.Seconds(d.Done),
		})
	case scheduler.Stop:
		text := fmt.Sprintf("%s, %s", d.Cause, d.Mode)
		if d.For != "" {
			text += ", for " + string(d.For)
		} else if d.Cause == scheduler.Moved {
			text += ", to faster GPUs"
		}
		if d.To > 0 && d.Cause != scheduler.Moved {
			text += fmt.Sprintf(", to %s", display.Count(d.To, "GPU"))
		}
		return d.ID, text
	case scheduler.Preload:
		return "", l.preloadText(d)
	case scheduler.CallOff:
		return d.ID, "keeps running"
	case scheduler.Reserve:
		layout := "15:04:05.000"
		if d.Start.Sub(l.last.At) >= 24*time.Hour {
			layout = "01-02 " + layout
		}
		text := "to start at " + d.Start.UTC().Format(layout)
		if d.MovedBy != "" {
			text += ", moved by " + d.MovedBy
		}
		return d.ID, text
	}
	return "", ""
}

func (l *replayLog) printWait(at time.Time, kind string, d scheduler.Wait) error {
	text := string(d.Code)
	if d.For != "" {
		text += ", " + string(d.For) + " is ahead"
	}
	for i, id := range d.IDs {
		if i >= maxGangsShown && !l.matches(id) {
			continue
		}
		if err := l.addLine(at, id, kind, text); err != nil {
			return err
		}
	}
	if more := len(d.IDs) - maxGangsShown; more > 0 {
		return l.addLine(at, "", kind, fmt.Sprintf("%s, %d more", text, more))
	}
	return nil
}

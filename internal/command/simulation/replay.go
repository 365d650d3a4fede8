package simulation

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"strconv"
	"time"

	"github.com/gangd/gangd/internal/api"
	"github.com/gangd/gangd/internal/command/internal/buildinfo"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/command/internal/view"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/replay"
	"github.com/gangd/gangd/internal/timespan"
)

// replayFlags holds the options of "gangd sim" that concern recordings.
type replayFlags struct {
	recordPath, replayPath, at, explain string
	flagSet                             *flag.FlagSet
}

func (r *replayFlags) declare(f *flag.FlagSet) {
	r.flagSet = f
	f.StringVar(&r.recordPath, "record", "", "Record scheduler events and decisions to `FILE`.")
	f.StringVar(&r.replayPath, "replay", "", "Replay the recording in `FILE`, written by gangd agent -record, and compare each\n"+
		"decision with the recorded one. A recording made under earlier scheduling rules is\n"+
		"shown as recorded, with the first difference. Use - for standard input.")
	f.StringVar(&r.at, "at", "", "With -replay, stop at `MOMENT` and list the running and pending gangs. Accepts an\n"+
		"event number from the replay log, a timestamp such as 2026-12-01T14:20:27Z, or an\n"+
		"offset from the start such as 95s.")
	f.StringVar(&r.explain, "explain", "", "With -replay, show the status and history of the gang with this `ID` or ID prefix,\nas of -at or the end of the recording.")
}

// validate returns an error if the options are invalid or conflict with each other.
func (r *replayFlags) validate(opts *Options, files int) error {
	switch {
	case r.replayPath == "" && (r.at != "" || r.explain != ""):
		return fmt.Errorf("-at and -explain require -replay")
	case r.replayPath != "" && files > 0:
		return fmt.Errorf("-replay cannot be used with a scenario file")
	case r.replayPath != "" && r.simulationFlag() != "":
		return fmt.Errorf("-replay cannot be used with -%s", r.simulationFlag())
	case r.explain != "" && opts.asJSON:
		return fmt.Errorf("-explain cannot be used with -json")
	case r.recordPath != "" && opts.compare:
		return fmt.Errorf("-record cannot be used with -compare")
	}
	_, err := r.stopPoint()
	return err
}

// simulationFlag returns the name of a given option that applies only to simulations, or "".
func (r *replayFlags) simulationFlag() (name string) {
	r.flagSet.Visit(func(f *flag.Flag) {
		switch f.Name {
		case "replay", "at", "explain", "json":
		default:
			name = f.Name
		}
	})
	return name
}

// stopPoint is the value of -at: an event number, a time, or an offset from the start of the recording. The zero value
// replays everything.
type stopPoint struct {
	eventNumber uint64
	at          time.Time
	offset      *time.Duration
}

// resolveOffset converts an offset to a time, once the start of the recording is known. The snapshot of a simulation or
// of a newly started agent has no time, so the first event supplies it.
func (p *stopPoint) resolveOffset(at time.Time) {
	if p.offset != nil && !at.IsZero() {
		p.at = at.Add(*p.offset)
		p.offset = nil
	}
}

func (r *replayFlags) stopPoint() (stopPoint, error) {
	if r.at == "" {
		return stopPoint{}, nil
	}
	if n, err := strconv.ParseUint(r.at, 10, 64); err == nil && n > 0 {
		return stopPoint{eventNumber: n}, nil
	}
	if after, err := timespan.Parse(r.at); err == nil && after >= 0 {
		return stopPoint{offset: &after}, nil
	}
	at, err := time.Parse(time.RFC3339Nano, r.at)
	if err != nil {
		return stopPoint{}, fmt.Errorf("invalid -at %q: expected an event number, a timestamp such as 2026-12-01T14:20:27Z, or an offset such as 95s", r.at)
	}
	return stopPoint{at: at}, nil
}

// precedes reports whether the stop point comes before a step.
func (p stopPoint) precedes(s replay.Step) bool {
	return p.eventNumber > 0 && s.N > p.eventNumber || !p.at.IsZero() && s.At.After(p.at)
}

// runReplay replays a recording through the scheduler, and returns the exit code.
func runReplay(ctx context.Context, t *terminal.Terminal, flags *replayFlags, asJSON bool) int {
	until, err := flags.stopPoint()
	if err != nil {
		return cmdline.UsageError(t, "%v", err)
	}
	in := t.In
	if flags.replayPath != "-" {
		f, err := os.Open(flags.replayPath)
		if err != nil {
			return cmdline.Fail(ctx, t, fmt.Errorf("%w: %w", replay.ErrUnreadable, err))
		}
		defer f.Close()
		in = f
	}
	name := cmdline.FileName(flags.replayPath)
	r, err := replay.NewReader(in)
	if err == nil && !until.at.IsZero() && until.at.Before(r.Head.Snapshot.Now) {
		err = fmt.Errorf("-at is before the start of the recording (%s); earlier events may be in %s.1", r.Head.Snapshot.Now.UTC().Format(time.RFC3339Nano), name)
	}
	if err != nil {
		return cmdline.Fail(ctx, t, fmt.Errorf("%s: %w", name, err))
	}
	r.Last = until.eventNumber
	until.resolveOffset(r.Head.Snapshot.Now)
	out := bufio.NewWriter(t.Out)
	log := &replayLog{out: out, explainID: flags.explain, histories: make(map[gang.ID][][]string), quiet: !asJSON && (flags.at != "" || flags.explain != ""), asJSON: asJSON, nodeNames: make(map[string]string)}
	for _, n := range r.Head.Snapshot.Cluster.Nodes {
		log.recordName(n.Spec)
	}
	engine, err := r.Replay(func(s replay.Step) (bool, error) {
		until.resolveOffset(s.At)
		if until.precedes(s) {
			log.until = until.at
			return false, nil
		}
		return true, cmp.Or(log.addStep(s, r.Text()), ctx.Err())
	})
	if flushErr := out.Flush(); err == nil {
		err = flushErr
	}
	if err == nil && log.last.N < until.eventNumber {
		err = fmt.Errorf("-at is after the last event of the recording (%d)", log.last.N)
	}
	if err != nil {
		return cmdline.Fail(ctx, t, fmt.Errorf("%s: %w", name, withHint(err, r, log)))
	}
	if asJSON {
		return exit.OK
	}
	return printReplayResult(t, engine, r, log)
}

// withHint adds advice to an error from a replay.
func withHint(err error, r *replay.Reader, log *replayLog) error {
	var difference *replay.DifferenceError
	var contradiction *replay.ContradictionError
	lastIntact := log.last.N
	if errors.As(err, &contradiction) {
		lastIntact = contradiction.N - 1
	}
	switch {
	case errors.Is(err, replay.ErrUnreadable) && lastIntact > 0:
		return fmt.Errorf("%w; use -at %d to replay the intact part", err, lastIntact)
	case errors.As(err, &difference) && r.Head.Version != buildinfo.Version:
		return fmt.Errorf("%w\nThe recording is from gangd %s and this is gangd %s; replay it with the version that recorded it", err, r.Head.Version, buildinfo.Version)
	}
	return err
}

// printReplayResult prints the state at the end of a replay, and whether the decisions matched.
func printReplayResult(t *terminal.Terminal, e *scheduler.Engine, r *replay.Reader, log *replayLog) int {
	atStop := *t
	atStop.Now = func() time.Time { return log.currentTime(r.Head.Snapshot.Now) }
	switch {
	case log.explainID != "":
		id, err := log.resolve(e.Snapshot())
		if err != nil {
			fmt.Fprintf(t.Err, "Error: %v\n", err)
			return exit.Refused
		}
		explainReplayed(&atStop, e, id, log.histories[id])
	case log.quiet:
		showReplayedQueue(&atStop, e)
	}
	switch {
	case log.last.N == 0:
		fmt.Fprintf(t.Out, "\nThis is the initial snapshot recorded by gangd %s; no events were replayed.\n", r.Head.Version)
	case r.Head.HasEarlierRules():
		fmt.Fprintf(t.Out, "\nReplayed %d events up to %s, following the %d decisions that gangd %s recorded under earlier scheduling rules (revision %d, now %d).\n",
			log.last.N, log.last.At.UTC().Format(replayTimeLayout), log.decisions, r.Head.Version, r.Head.Revision, replay.Revision)
		showDivergence(t, r.Divergence, log)
	default:
		fmt.Fprintf(t.Out, "\nReplayed %d events up to %s. All %d decisions match the recording from gangd %s.\n",
			log.last.N, log.last.At.UTC().Format(replayTimeLayout), log.decisions, r.Head.Version)
	}
	if r.CutOff {
		fmt.Fprintln(t.Out, "The last line of the recording is truncated and was ignored.")
	}
	return exit.OK
}

const replayTimeLayout = "2006-01-02 15:04:05.000 UTC"

// showDivergence prints the first decision in which the current rules differ from the recording's rules.
func showDivergence(t *terminal.Terminal, d *replay.Divergence, log *replayLog) {
	if d == nil {
		fmt.Fprintln(t.Out, "The current rules agree with every start and stop in these events.")
		return
	}
	fmt.Fprintf(t.Out, "The current rules first decide differently at event %d, at %s:\n", d.N, d.At.UTC().Format(replayTimeLayout))
	show := func(side string, decisions []scheduler.Decision) {
		if len(decisions) == 0 {
			fmt.Fprintf(t.Out, "  %-9s no such decision\n", side)
		}
		for _, one := range decisions[:min(len(decisions), maxGangsShown)] {
			id, text := log.decisionText(one)
			fmt.Fprintf(t.Out, "  %-9s %s\n", side, display.Clean(fmt.Sprintf("%s %s: %s", replay.Kind(one), id, text)))
		}
		if more := len(decisions) - maxGangsShown; more > 0 {
			fmt.Fprintf(t.Out, "  %-9s %d more\n", side, more)
		}
	}
	show("recorded:", d.Recorded)
	show("current:", d.Current)
}

// maxShown is the most running gangs, and the most pending gangs, that are listed.
const maxShown = 100

// showReplayedQueue prints the running and pending gangs.
func showReplayedQueue(t *terminal.Terminal, e *scheduler.Engine) {
	s := e.Snapshot()
	reasons := e.Explainer(t.Now())
	runs := [][]string{{"Running", "Tier", "Tenant", "GPUs", "Attempt", "Started", "Expected end"}}
	for _, r := range s.Runs[:min(len(s.Runs), maxShown)] {
		_, ends, _ := e.ExpectedTimes(r.ID, t.Now())
		endText := t.FutureTime(unixMillisOrZero(ends))
		if r.Stop != nil && r.Stop.Cause != "" {
			endText = string(r.Stop.Cause)
		} else if r.Stop != nil {
			endText = "ending"
		}
		runs = append(runs, []string{string(r.ID), r.Spec.Tier, r.Spec.Tenant, fmt.Sprint(r.Place.GPUs()), fmt.Sprint(r.Attempt), t.PastTime(unixMillisOrZero(r.Began)), endText})
	}
	waits := [][]string{{"Pending", "Tier", "Tenant", "GPUs", "Position", "Code", "Expected start", "Reason"}}
	for _, w := range s.Waiting[:min(len(s.Waiting), maxShown)] {
		code, reason, position, _ := reasons.Explain(w.Gang.ID)
		starts, _, _ := e.ExpectedTimes(w.Gang.ID, t.Now())
		waits = append(waits, []string{
			string(w.Gang.ID), w.Gang.Spec.Tier, w.Gang.Spec.Tenant, fmt.Sprint(w.Gang.Spec.GPUs), fmt.Sprint(position), string(code), t.FutureTime(unixMillisOrZero(starts)), reason,
		})
	}
	for _, rows := range [][][]string{runs, waits} {
		if len(rows) > 1 {
			fmt.Fprintf(t.Out, "\n%s\n", t.Fit(display.Table(rows)))
		}
	}
	fmt.Fprintf(t.Out, "\n%d running, %d pending", len(s.Runs), len(s.Waiting))
	if len(s.Runs) > maxShown || len(s.Waiting) > maxShown {
		fmt.Fprintf(t.Out, "; showing at most %d of each", maxShown)
	}
	fmt.Fprintln(t.Out, ".")
}

// unixMillisOrZero converts a time to an API timestamp, and the zero time to 0.
func unixMillisOrZero(at time.Time) int64 {
	if at.IsZero() {
		return 0
	}
	return gang.Millis(at)
}

// explainReplayed prints what "gangd explain" would have printed, and the gang's history.
func explainReplayed(t *terminal.Terminal, e *scheduler.Engine, id gang.ID, history [][]string) {
	explainer := e.Explainer(t.Now())
	explanation := ganginfo.Explanation{Status: ganginfo.Status{Record: gang.Record{ID: id, State: gang.Running}}}
	reason, position, isPending := explainer.Reason(id)
	starts, ends, protected := e.ExpectedTimes(id, t.Now())
	switch {
	case isPending:
		explanation.State = gang.Queued
		explanation.Position = position
		explanation.SetWait(&reason)
		explanation.Ahead, explanation.Waiting = explainer.Ahead(id, ganginfo.MaxAhead)
		explanation.Starts = unixMillisOrZero(starts)
	case !ends.IsZero():
		explanation.Ends = unixMillisOrZero(ends)
		explanation.Protected = unixMillisOrZero(protected)
	default:
		fmt.Fprintf(t.Out, "%s is not pending or running\n", id)
		t.Section("History", display.Table(history))
		return
	}
	view.ShowExplanation(t, api.ExplanationView(explanation))
	if len(history) > 1 {
		t.Section("History", display.Table(history))
	}
}

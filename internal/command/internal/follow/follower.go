package follow

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/imageimport"
	"github.com/gangd/gangd/internal/command/internal/logstream"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/command/internal/view"
	"github.com/gangd/gangd/internal/gang"
)

// Follower prints the progress of gangs: a line for each change and, on a terminal, a live line at the bottom that is
// redrawn in place.
type Follower struct {
	t      *terminal.Terminal
	Client *client.Client
	quiet  bool
	gangs  []*followedGang
	// streamed are the gangs whose logs are shown.
	streamed []client.Gang
	// Program is set by "gangd run", and receives the ranks' stdout and stderr on its own two streams. If it is nil,
	// both go to t.Err.
	Program *terminal.Terminal
	// logs prints the logs of the streamed gangs.
	logs logstream.Printer
	// logsErr is the first reason for which lines of the streamed gangs were not printed.
	logsErr error
	// logLimits is shared by the streams of all gangs.
	logLimits *logstream.Limits
	// tracebacks is the set of tracebacks that have been shown. The parts that match runDetails are removed from its
	// keys, so that the same error in another attempt counts as shown.
	tracebacks sync.Map
	// Downloads is set if the command downloads the output itself, so the download command is not suggested.
	Downloads bool
	// liveLineDrawn is set while the cursor is on the live line.
	liveLineDrawn bool
}

// followedGang holds the last known state of a gang or array, and what has been printed about it.
type followedGang struct {
	client.Gang
	lastLineAt time.Time // when printStatus was last called
	// updatedAt is when the last update arrived.
	updatedAt time.Time
	// printedPhase is the phase that the last status line showed.
	//
	// tenths and stage are used only without a live line. tenths is the last printed progress, in tenths of all
	// steps. stage is the last stage that was printed after the final step.
	printedPhase phase
	tenths       int
	stage        string
	ended        bool
	// reportedAttempts counts the ended attempts that need no further line.
	reportedAttempts int
	// warning is the last checkpoint warning that was printed.
	warning string
	// idleWarning is the last idle warning that was printed.
	idleWarning string
	// warnedAboutPreemption is set once a preemption warning was printed.
	warnedAboutPreemption bool
	// elements is set if this entry represents a whole array.
	elements []client.Gang
}

// phase is the part of a gang's status whose change is printed as a line. It omits the queue position and the numbers
// in the reason, which change too often.
type phase struct {
	state  client.State
	code   client.WaitCode
	why    string
	reason string // the result of stableReason
}

// varyingDetails matches a gang's ID, or a number with its unit and the word whose form depends on it.
var varyingDetails = regexp.MustCompile(`\S+-[a-z0-9]{8}\b|\S*\d\S*( \pL+)?`)

// stableReason returns a wait reason without the details that change while its cause stays the same.
func stableReason(reason string) string {
	cause, _, _ := strings.Cut(reason, "; expected to start in ")
	return varyingDetails.ReplaceAllString(cause, "#")
}

func phaseOf(g client.Gang) phase {
	return phase{state: g.State, code: g.Code, why: g.Why, reason: stableReason(g.Reason)}
}

// New returns a Follower for accepted gangs and arrays. If quiet is set, it prints no status lines.
func New(t *terminal.Terminal, c *client.Client, gangs []client.Gang, quiet bool) *Follower {
	f := &Follower{t: t, Client: c, quiet: quiet, logLimits: logstream.NewLimits()}
	for _, g := range view.FirstOfGroups(gangs) {
		if g.Array != nil {
			g.ID = g.Array.ID
			g.Position = 0
			g.Progress = nil
			g.Reason = ""
		}
		f.gangs = append(f.gangs, &followedGang{Gang: g, reportedAttempts: endedAttempts(g)})
	}
	return f
}

// Run follows the gangs, and returns them once all have ended. If it returns an error, the gangs are not cancelled.
func (f *Follower) Run(ctx context.Context) ([]client.Gang, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	updates := make(chan update)
	f.logs = f.newLogPrinter()
	for _, g := range f.gangs {
		f.print("==> %s accepted: %s", g.ID, requestText(g.Gang))
		go f.watch(ctx, g.Gang, updates)
	}
	redraw := make(<-chan time.Time)
	if f.t.Live && !f.quiet && f.t.RedrawInterval > 0 {
		ticker := time.NewTicker(f.t.RedrawInterval)
		defer ticker.Stop()
		redraw = ticker.C
	}
	defer f.finishLogs()
	for remaining := len(f.gangs); remaining > 0; {
		select {
		case u := <-updates:
			if u.err != nil {
				return nil, u.err
			}
			f.logsErr = cmp.Or(f.logsErr, u.logsErr)
			if u.page != nil {
				if err := f.printPage(u.id, *u.page); err != nil {
					return nil, err
				}
			} else if u.notice != "" && ctx.Err() == nil {
				f.erase()
				fmt.Fprintln(f.t.Err, display.CleanLines(u.notice))
			} else if ended := f.apply(u); ended {
				remaining--
			}
			f.draw()
		case <-redraw:
			f.draw()
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	var ended []client.Gang
	for _, g := range f.gangs {
		ended = append(ended, g.elements...)
		if g.Array == nil {
			ended = append(ended, g.Gang)
		}
	}
	return ended, nil
}

// update is a notification about one gang, or the error that ended its watch.
type update struct {
	client.Update
	id    string
	array *client.Array
	err   error
	// notice is text for standard error.
	notice string
	// note is a status line that does not report a change of state.
	note string
	// hint explains the failure of the gang, if it has ended.
	hint string
	// page is the next part of the log of the gang or array element id.
	page *client.LogPage
	// logsErr is the reason why the logs ended early.
	logsErr error
}

func (f *Follower) watch(ctx context.Context, g client.Gang, updates chan<- update) {
	id := g.ID
	send := func(u update) {
		select {
		case updates <- u:
		case <-ctx.Done():
		}
	}
	logs := f.streamLogs(ctx, id, send)
	failure := earlyFailure{done: f.quiet, format: f.FormatFailure, examined: make(map[string]int)}
	note := delayedNote{show: func(text string) { send(update{id: id, note: text}) }}
	defer note.set("")
	relay := func(u update) {
		if u.Gang != nil {
			note.set(view.MemberZeroNote(*u.Gang))
			logs.Observe(*u.Gang)
		}
		if u.array != nil {
			logs.Observe(u.array.Gangs...)
		}
		switch {
		case u.array != nil && u.array.State.Terminal(), u.Gang != nil && u.Gang.State.Terminal():
			logs.Wait() // the outcome follows the last line
		case u.array != nil:
			failure.report(ctx, f.Client, u.array.Gangs, send)
		case u.Gang != nil:
			failure.report(ctx, f.Client, []client.Gang{*u.Gang}, send)
		}
		if u.Gang != nil && !f.quiet {
			u.hint = logstream.FailureHint(ctx, f.Client, *u.Gang)
		}
		send(u)
	}
	if g.Array != nil {
		PollArray(ctx, f.t, f.Client, id, func(a *client.Array, err error) { relay(update{id: id, array: a, err: err}) })
		return
	}
	if _, err := f.Client.Watch(ctx, id, func(u client.Update) { relay(update{Update: u, id: id}) }); err != nil {
		send(update{id: id, err: err})
	}
}

func requestText(g client.Gang) string {
	text := display.Count(g.GPUs, "GPU") + view.ShapeText(g)
	if g.Template != gang.DefaultTemplate {
		text += ", template " + g.Template
	}
	text += ", tier " + g.Tier
	if a := g.Array; a != nil {
		return fmt.Sprintf("array of %s; each %s", view.ArraySizeText(a.Size, a.MaxParallel), text)
	}
	return text
}

// apply records and prints an update, and reports whether it ended the gang or array.
func (f *Follower) apply(u update) bool {
	var g *followedGang
	for _, each := range f.gangs {
		if each.ID == u.id {
			g = each
		}
	}
	if g == nil || g.ended {
		return false
	}
	if u.array != nil {
		return f.applyArray(g, *u.array)
	}
	if u.note != "" {
		f.printStatus(g, u.note)
		return false
	}
	if u.Reconnecting != nil {
		f.printStatus(g, fmt.Sprintf("connection lost, retrying: %v", u.Reconnecting))
		return false
	}
	if u.Progress != nil {
		g.Progress = u.Progress
	}
	if u.Gang != nil {
		f.explainStop(g, *u.Gang)
		if g.missedLaunch(*u.Gang) {
			f.printStatus(g, "launching on "+view.PlacementText(*u.Gang))
		}
		g.Gang = *u.Gang
	}
	g.updatedAt = f.t.Now()
	if g.State.Terminal() {
		g.ended = true
		f.PrintOutcome(g.Gang)
		if u.hint != "" {
			f.print("    hint      %s", strings.ReplaceAll(u.hint, "\n", "\n              "))
		}
		return true
	}
	if current := phaseOf(g.Gang); current != g.printedPhase {
		g.printedPhase = current
		if f.Program == nil || !isRoutine(g.Gang) {
			f.printStatus(g, view.ChangeText(g.Gang))
		}
	}
	f.warnAboutCheckpoint(g)
	f.warnAboutIdleGPUs(g)
	f.warnAboutPreemption(g)
	f.printPlainProgress(g)
	f.printPlainDownload(g)
	return false
}

// explainStop prints why an attempt ended. Events are coalesced, so the state that has this reason may have been
// skipped.
func (f *Follower) explainStop(g *followedGang, next client.Gang) {
	if endedAttempts(next) <= g.reportedAttempts {
		return
	}
	g.reportedAttempts = endedAttempts(next)
	if view.IsRetrying(next) && !strings.Contains(view.ChangeText(next), next.Why) {
		f.printStatus(g, "last attempt ended: "+next.Why)
	}
}

// endedAttempts counts the attempts that have been stopped, or are being stopped.
func endedAttempts(g client.Gang) int {
	switch g.State {
	case client.Launching, client.Running, client.Finishing, client.Succeeded:
		return g.Attempt - 1
	}
	return g.Attempt
}

// missedLaunch reports whether a gang has launched without a line about it, because events are coalesced.
func (g *followedGang) missedLaunch(next client.Gang) bool {
	waited := g.State == client.Queued || g.State == client.Reserved || g.State == client.Launching
	started := next.State == client.Running || next.State == client.Finishing || next.State == client.Succeeded
	return waited && started && g.printedPhase.state != client.Launching
}

// warnAboutCheckpoint prints each new checkpoint warning, and a line when it no longer applies.
func (f *Follower) warnAboutCheckpoint(g *followedGang) {
	warning := view.CheckpointWarning(g.Gang)
	switch {
	case warning == g.warning:
	case warning != "":
		f.printStatus(g, "warning: "+warning)
	case g.LatestCheckpoint() != nil:
		f.printStatus(g, "checkpoint saved")
	default:
		f.printStatus(g, "the warning no longer applies")
	}
	g.warning = warning
}

// warnAboutIdleGPUs prints the warning that precedes an idle timeout, and a line when it no longer applies.
func (f *Follower) warnAboutIdleGPUs(g *followedGang) {
	switch {
	case g.IdleWarning == g.idleWarning:
	case g.IdleWarning != "":
		f.printStatus(g, "warning: "+g.IdleWarning)
	case g.State == client.Running:
		f.printStatus(g, "the idle warning no longer applies")
	}
	g.idleWarning = g.IdleWarning
}

// warnAboutPreemption prints a gang's preemption warning once. For an array, it prints the warning of only one element.
func (f *Follower) warnAboutPreemption(g *followedGang) {
	if g.warnedAboutPreemption {
		return
	}
	warning := view.PreemptionWarning(g.Gang)
	for _, element := range g.elements {
		if text := view.PreemptionWarning(element); text != "" {
			warning = element.ID + ": " + text
			break
		}
	}
	if warning != "" {
		f.printStatus(g, "warning: "+warning)
		g.warnedAboutPreemption = true
	}
}

// printPlainProgress prints progress if there is no live line. It prints at every tenth of the steps. It also prints
// at each stage after the last step, because decoding a video can take as long as generating it.
func (f *Follower) printPlainProgress(g *followedGang) {
	if f.t.Live || g.State != client.Running || !view.HasSteps(g.Progress) {
		return
	}
	tenths := 10 * g.Progress.Step / g.Progress.Steps
	stage := ""
	if g.Progress.Step >= g.Progress.Steps {
		stage = g.Progress.Stage
	}
	if tenths == g.tenths && stage == g.stage {
		return
	}
	g.tenths = tenths
	g.stage = stage
	f.printStatus(g, view.ProgressText(*g.Progress, 0, 20))
}

// printStatus prints a line about a gang, with the gang's age. It includes the ID only if several gangs are followed.
func (f *Follower) printStatus(g *followedGang, line string) {
	g.lastLineAt = f.t.Now()
	id := ""
	if len(f.gangs) > 1 {
		width := 0
		for _, each := range f.gangs {
			width = max(width, len(each.ID))
		}
		id = fmt.Sprintf("%-*s  ", width, g.ID)
	}
	f.print("    %s%8s  %s", id, "+"+display.Duration(f.t.Now().Sub(display.UnixMilli(g.Accepted))), strings.ReplaceAll(line, "\n", " "))
}

// PrintOutcome prints how a gang ended, and then the commands that the user may want next.
func (f *Follower) PrintOutcome(g client.Gang) {
	f.print("==> %s %s%s", g.ID, g.State, timeBreakdown(g))
	if g.State == client.Succeeded {
		g.PartialAttempts = nil // its result replaces what earlier attempts left
	} else if g.Why != "" {
		f.print("    %s", strings.ReplaceAll(g.Why, "\n", "\n    "))
	}
	for _, note := range view.OutputNotes(g) {
		f.print("    output    %s", note)
	}
	if g.State == client.Succeeded {
		f.suggestResult(g)
		return
	}
	if resume := view.ResumeCommand(f.t, g); resume != "" {
		f.print("    resume    %s", resume)
	}
	if logs := view.LogsCommand(g); logs != "" && f.Program == nil {
		f.print("    logs      %s", logs)
	}
}

// suggestResult prints the commands that download a successful gang's results.
func (f *Follower) suggestResult(g client.Gang) {
	switch {
	case f.Downloads && !view.HasOutput(g):
		return // the command downloads the final checkpoint, or reports why there is none
	case f.Downloads && f.Program != nil && g.HasFinalCheckpoint(f.t.Now()):
		return // gangd run downloads both
	case f.Downloads:
	case view.HasOutput(g):
		f.print("    download  gangd download %s PATH", g.ID)
	case g.FinalCheckpoint == nil && len(f.streamed) == 0:
		f.print("    logs      gangd logs %s", g.ID)
	}
	if g.HasFinalCheckpoint(f.t.Now()) {
		f.print("    download  gangd download -checkpoint %s PATH", g.ID)
	} else if text := view.FinalCheckpointText(f.t, g); text != "" {
		f.print("    output    the final checkpoint %s", text)
	}
}

// timeBreakdown returns how long a gang took in total, and how long it waited, started and ran.
func timeBreakdown(g client.Gang) string {
	at := g.Times
	if at.Ended == 0 {
		return ""
	}
	text := " after " + display.Duration(display.UnixMilli(at.Ended).Sub(display.UnixMilli(g.Accepted)))
	if n := len(g.Attempts); g.State == client.Failed && n > 0 && g.Attempts[n-1].N == g.Attempt && g.Attempts[n-1].Ended > at.Started {
		at.Ended = min(at.Ended, g.Attempts[n-1].Ended) // exclude the time that the gang then spent waiting for a lost node
	}
	if at.Decided == 0 || at.Started == 0 {
		return text
	}
	// For a later attempt, the time before its placement includes earlier attempts, so it is not shown as waiting.
	before := fmt.Sprintf("waited %s, started", display.Duration(display.UnixMilli(at.Decided).Sub(display.UnixMilli(g.Accepted))))
	if g.Attempt > 1 {
		before = fmt.Sprintf("attempt %d started", g.Attempt)
	}
	return text + fmt.Sprintf(": %s in %s, ran %s", before,
		display.Duration(display.UnixMilli(at.Started).Sub(display.UnixMilli(at.Decided))), display.Duration(display.UnixMilli(at.Ended).Sub(display.UnixMilli(at.Started))))
}

// PrintStillRunning prints, for each unfinished gang, that it was not cancelled, and how to check or cancel it.
func (f *Follower) PrintStillRunning() {
	for _, g := range f.gangs {
		if !g.ended {
			fmt.Fprintf(f.t.Err, "%s was not cancelled.\nTo check it: gangd status %s\nTo cancel it: gangd cancel %s\n", g.ID, g.ID, g.ID)
		}
	}
}

func (f *Follower) print(format string, args ...any) {
	if f.quiet {
		return
	}
	f.erase()
	fmt.Fprintln(f.t.Out, display.CleanLines(fmt.Sprintf(format, args...)))
}

// draw redraws the live line on a terminal.
func (f *Follower) draw() {
	f.eraseStatus()
	if f.logs.Draw() || !f.t.Live || f.quiet {
		return
	}
	if text := f.liveText(); text != "" {
		fmt.Fprint(f.t.Out, display.Ellipsis(display.Clean(text), max(f.t.Width()-1, 0)))
		f.liveLineDrawn = true
	}
}

// erase clears the live line and any unfinished log lines, so that the follower can print a line.
func (f *Follower) erase() {
	f.eraseStatus()
	f.logs.Interrupt()
}

// eraseStatus erases the live line.
func (f *Follower) eraseStatus() {
	if f.liveLineDrawn {
		f.t.EraseLine()
		f.liveLineDrawn = false
	}
}

// stateSince returns when a gang entered its current state, as an API timestamp.
func stateSince(g client.Gang) int64 {
	switch g.State {
	case client.Queued, client.Reserved:
		return cmp.Or(g.Times.Queued, g.Accepted)
	case client.Launching:
		return g.Times.Decided
	case client.Running:
		return g.Times.Started
	}
	if a := g.EndedAttempt(); a != nil {
		return a.Ended
	}
	return g.Accepted
}

func (f *Follower) liveText() string {
	var parts []string
	for _, g := range f.gangs {
		switch {
		case g.ended:
		case len(f.gangs) > 1 || g.Array != nil:
			parts = append(parts, strings.TrimSpace(fmt.Sprintf("%s %s %s", g.ID, view.StateText(g.Gang), view.StepText(g.Progress))))
		case g.State == client.Running && view.HasSteps(g.Progress) && g.Reason == "":
			return "    " + view.ProgressText(*g.Progress, f.t.Now().Sub(g.updatedAt), 30)
		default:
			text := fmt.Sprintf("    %s for %s", view.StateText(g.Gang), display.Duration(f.t.Now().Sub(display.UnixMilli(stateSince(g.Gang)))))
			if g.Reason != "" {
				text += ": " + g.Reason
			}
			return text
		}
	}
	return strings.Join(parts, " | ")
}

// printPlainDownload repeats the wait reason of a gang whose nodes are downloading its files, if there is no live line.
func (f *Follower) printPlainDownload(g *followedGang) {
	if !f.t.Live && g.State == client.Queued && string(g.Code) == string(client.WaitWeights) && g.Reason != "" && f.t.Now().Sub(g.lastLineAt) >= imageimport.LogInterval {
		f.printStatus(g, g.Reason)
	}
}

// isRoutine reports whether "gangd run" omits a state's line, because the program's output implies it or the outcome
// will report it.
func isRoutine(g client.Gang) bool {
	switch g.State {
	case client.Running, client.Finishing, client.Stopping:
		return g.Reason == ""
	case client.Recovering:
		a := g.EndedAttempt()
		return g.Reason == "" && a != nil && a.ExitCode != 0
	}
	return false
}

package command

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/scheduler"
)

// redrawInterval is how often the live line counts down between two steps.
const redrawInterval = 250 * time.Millisecond

// follower prints what happens to gangs: a line for each change and, on a
// terminal, a last line that is drawn again and again.
type follower struct {
	t     *terminal
	c     *client.Client
	quiet bool
	gangs []*followed
	// streamed are the gangs whose logs are shown.
	streamed []client.Gang
	// program, if set, gets the ranks' stdout and stderr as its own. Otherwise both go to t.err.
	program *terminal
	// logs prints the logs of the streamed gangs.
	logs logPrinter
	// logsErr is the first reason for which lines of the streamed gangs were not printed.
	logsErr error
	// logLimits is shared by the streams of all gangs.
	logLimits *logLimits
	// tracebacks is the set of those shown, without their runDetails.
	tracebacks sync.Map
	// downloads is set if the command fetches the output itself, so that the user need not be told how.
	downloads bool
	// drawn says that the cursor is on a live line.
	drawn bool
}

// followed is one gang, as it was last heard of and shown.
type followed struct {
	client.Gang
	lastLine time.Time // when say was last called
	// heard is when the progress came.
	heard time.Time
	// said is what the last line was about, tenths the progress last printed
	// where no line can be drawn again, and stage that of what follows the last step.
	said   phase
	tenths int
	stage  string
	ended  bool
	// stops counts the ended attempts that need no further line.
	stops int
	// warning is the last checkpoint warning that was printed.
	warning string
	// idleWarning is the last idle warning that was printed.
	idleWarning string
	// warnedOfPreemption is set once a preemption warning was printed.
	warnedOfPreemption bool
	// elements is set if it stands for a whole array.
	elements []client.Gang
}

// phase is what a change of is worth a line. A place in the queue, and the
// numbers in a reason, change too often for that.
type phase struct {
	state  client.State
	code   client.WaitCode
	why    string
	reason string // its gist
}

// varyingDetails matches a gang's ID, or a number with its unit and the word whose form depends on it.
var varyingDetails = regexp.MustCompile(`\S+-[a-z0-9]{8}\b|\S*\d\S*( \pL+)?`)

// gist is what remains of a wait reason without the details that change while its cause does not.
func gist(reason string) string {
	cause, _, _ := strings.Cut(reason, "; expected to start in ")
	return varyingDetails.ReplaceAllString(cause, "#")
}

func phaseOf(g client.Gang) phase {
	return phase{state: g.State, code: g.Code, why: g.Why, reason: gist(g.Reason)}
}

func newFollower(t *terminal, c *client.Client, gangs []client.Gang, quiet bool) *follower {
	f := &follower{t: t, c: c, quiet: quiet, logLimits: newLogLimits()}
	for _, g := range firstOfGroups(gangs) {
		if g.Array != nil {
			g.ID, g.Position, g.Progress, g.Reason = g.Array.ID, 0, nil, ""
		}
		f.gangs = append(f.gangs, &followed{Gang: g, stops: endedAttempts(g)})
	}
	return f
}

// follow returns the gangs once all have ended. An error says that they could
// not be followed so long; they go on.
func (f *follower) follow(ctx context.Context) ([]client.Gang, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	updates := make(chan update)
	f.logs = f.newLogPrinter()
	for _, g := range f.gangs {
		f.print("==> %s accepted: %s", g.ID, requestText(g.Gang))
		go f.watch(ctx, g.Gang, updates)
	}
	redraw := make(<-chan time.Time)
	if f.t.live && !f.quiet && f.t.redraw > 0 {
		ticker := time.NewTicker(f.t.redraw)
		defer ticker.Stop()
		redraw = ticker.C
	}
	defer f.finishLogs()
	for left := len(f.gangs); left > 0; {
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
			} else if u.aside != "" && ctx.Err() == nil {
				f.erase()
				fmt.Fprintln(f.t.err, cleanLines(u.aside))
			} else if f.apply(u) {
				left--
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
		if ended = append(ended, g.elements...); g.Array == nil {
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
	// aside is text for standard error.
	aside string
	// note is a line about the gang that is no change of its state.
	note string
	// page is the next part of the log of the gang or array element id.
	page *client.LogPage
	// logsErr says why the logs end early.
	logsErr error
}

func (f *follower) watch(ctx context.Context, g client.Gang, updates chan<- update) {
	id := g.ID
	send := func(u update) {
		select {
		case updates <- u:
		case <-ctx.Done():
		}
	}
	logs := f.streamLogs(ctx, id, send)
	failure := earlyFailure{done: f.quiet, format: f.formatFailure, examined: make(map[string]int)}
	note := delayedNote{show: func(text string) { send(update{id: id, note: text}) }}
	defer note.set("")
	relay := func(u update) {
		if u.Gang != nil {
			note.set(memberZeroNote(*u.Gang))
			logs.observe(*u.Gang)
		}
		if u.array != nil {
			logs.observe(u.array.Gangs...)
		}
		switch {
		case u.array != nil && u.array.State.Terminal(), u.Gang != nil && u.Gang.State.Terminal():
			logs.wait() // the outcome follows the last line
		case u.array != nil:
			failure.report(ctx, f.c, u.array.Gangs, send)
		case u.Gang != nil:
			failure.report(ctx, f.c, []client.Gang{*u.Gang}, send)
		}
		send(u)
	}
	if g.Array != nil {
		f.pollArray(ctx, id, relay)
		return
	}
	if _, err := f.c.Watch(ctx, id, func(u client.Update) { relay(update{Update: u, id: id}) }); err != nil {
		send(update{id: id, err: err})
	}
}

func requestText(g client.Gang) string {
	text := fmt.Sprintf("%s%s, template %s, tier %s", counted(g.GPUs, "GPU"), shapeText(g), g.Template, g.Tier)
	if a := g.Array; a != nil {
		return fmt.Sprintf("array of %s; each %s", arraySizeText(a.Size, a.MaxParallel), text)
	}
	return text
}

// apply takes in an update, and reports whether the gang has ended by it.
func (f *follower) apply(u update) bool {
	var g *followed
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
		f.say(g, u.note)
		return false
	}
	if u.Reconnecting != nil {
		f.say(g, fmt.Sprintf("connection lost, retrying: %v", u.Reconnecting))
		return false
	}
	if u.Progress != nil {
		g.Progress = u.Progress
	}
	if u.Gang != nil {
		f.explainStop(g, *u.Gang)
		if g.missedLaunch(*u.Gang) {
			f.say(g, "launching on "+placementText(*u.Gang))
		}
		g.Gang = *u.Gang
	}
	g.heard = f.t.now()
	if g.State.Terminal() {
		g.ended = true
		f.conclude(g.Gang)
		return true
	}
	if now := phaseOf(g.Gang); now != g.said {
		g.said = now
		if f.program == nil || !isRoutine(g.Gang) {
			f.say(g, changeText(g.Gang))
		}
	}
	f.warn(g)
	f.warnIdle(g)
	f.warnOfPreemption(g)
	f.plainProgress(g)
	f.plainDownload(g)
	return false
}

// explainStop prints why an attempt has ended, if the state that says so was missed because events are coalesced.
func (f *follower) explainStop(g *followed, next client.Gang) {
	if endedAttempts(next) <= g.stops {
		return
	}
	g.stops = endedAttempts(next)
	if overcome(next) && !strings.Contains(changeText(next), next.Why) {
		f.say(g, "last attempt ended: "+next.Why)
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
func (g *followed) missedLaunch(next client.Gang) bool {
	waited := g.State == client.Queued || g.State == client.Reserved || g.State == client.Launching
	started := next.State == client.Running || next.State == client.Finishing || next.State == client.Succeeded
	return waited && started && g.said.state != client.Launching
}

// warn prints each new checkpoint warning, and its end.
func (f *follower) warn(g *followed) {
	warning := checkpointWarning(g.Gang)
	switch {
	case warning == g.warning:
	case warning != "":
		f.say(g, "warning: "+warning)
	case g.LatestCheckpoint() != nil:
		f.say(g, "checkpoint saved")
	default:
		f.say(g, "the warning no longer applies")
	}
	g.warning = warning
}

// warnIdle prints the warning of an idle timeout, and its end.
func (f *follower) warnIdle(g *followed) {
	switch {
	case g.IdleWarning == g.idleWarning:
	case g.IdleWarning != "":
		f.say(g, "warning: "+g.IdleWarning)
	case g.State == client.Running:
		f.say(g, "the idle warning no longer applies")
	}
	g.idleWarning = g.IdleWarning
}

// warnOfPreemption prints a gang's preemption warning once. For an array, it prints only that of one element.
func (f *follower) warnOfPreemption(g *followed) {
	if g.warnedOfPreemption {
		return
	}
	warning := preemptionWarning(g.Gang)
	for _, element := range g.elements {
		if text := preemptionWarning(element); text != "" {
			warning = element.ID + ": " + text
			break
		}
	}
	if warning != "" {
		f.say(g, "warning: "+warning)
		g.warnedOfPreemption = true
	}
}

// changeText says in a line where a gang stands, without what changes at
// every step.
func changeText(g client.Gang) string {
	switch g.State {
	case client.Queued, client.Reserved:
		text := string(g.State)
		if g.Position > 0 {
			text += fmt.Sprintf(" at position %d", g.Position)
		}
		if why := whyText(g); why != "" {
			text += ": " + why
		}
		if strings.Contains(g.Reason, scheduler.AwaitsRecovery) {
			text += `; "gangd nodes NAME" says why they are unavailable`
		}
		return text
	case client.Launching:
		return withReason("launching on "+placementText(g), g.Reason)
	case client.Running, client.Finishing:
		return withReason(string(g.State), g.Reason) // what ended an earlier attempt was told then
	}
	return withReason(withReason(string(g.State), g.Why), g.Reason)
}

func withReason(text, reason string) string {
	if reason == "" {
		return text
	}
	return text + ": " + reason
}

// maxPlacementShown bounds the nodes that a line names.
const maxPlacementShown = 8

func placementText(g client.Gang) string {
	var parts []string
	for i, m := range g.Lanes {
		if i == maxPlacementShown {
			parts = append(parts, fmt.Sprintf("and %d more members", len(g.Lanes)-i))
			break
		}
		parts = append(parts, fmt.Sprintf("%s[%s]", m.NodeName, ranges(m.GPUs)))
	}
	if len(parts) == 0 {
		return counted(g.GPUs, "GPU") + shapeText(g)
	}
	return strings.Join(parts, " ")
}

// plainProgress prints every tenth of the steps where there is no live line, and each
// stage after the last of them: to decode a video may take as long as to make it.
func (f *follower) plainProgress(g *followed) {
	if f.t.live || g.State != client.Running || !hasSteps(g.Progress) {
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
	g.tenths, g.stage = tenths, stage
	f.say(g, progressText(*g.Progress, 0, 20))
}

// say prints a line about a gang, with its age; its ID is of use only where
// there are several.
func (f *follower) say(g *followed, line string) {
	g.lastLine = f.t.now()
	id := ""
	if len(f.gangs) > 1 {
		width := 0
		for _, each := range f.gangs {
			width = max(width, len(each.ID))
		}
		id = fmt.Sprintf("%-*s  ", width, g.ID)
	}
	f.print("    %s%8s  %s", id, "+"+duration(f.t.now().Sub(millis(g.Accepted))), strings.ReplaceAll(line, "\n", " "))
}

// conclude prints how a gang ended, and then the commands that the user may want next.
func (f *follower) conclude(g client.Gang) {
	f.print("==> %s %s%s", g.ID, g.State, spentText(g))
	if g.State == client.Succeeded {
		g.PartialAttempts = nil // its result replaces what earlier attempts left
	} else if g.Why != "" {
		f.print("    %s", strings.ReplaceAll(g.Why, "\n", "\n    "))
	}
	for _, note := range outputNotes(g) {
		f.print("    output    %s", note)
	}
	if g.State == client.Succeeded {
		f.suggestResult(g)
		return
	}
	if f.t.resumeBlock(g) != "" {
		f.print("    resume    gangd rerun -resume %s", g.ID)
	}
	if logs := logsText(g); logs != "" && f.program == nil {
		f.print("    logs      %s", logs)
	}
}

// suggestResult prints the commands that fetch what a successful gang has made.
func (f *follower) suggestResult(g client.Gang) {
	switch {
	case f.downloads && !hasOutput(g):
		return // the download is of the final checkpoint, or says why there is none
	case f.downloads && f.program != nil && g.HasFinalCheckpoint(f.t.now()):
		return // gangd run downloads both
	case f.downloads:
	case hasOutput(g):
		f.print("    download  gangd download %s PATH", g.ID)
	case g.FinalCheckpoint == nil && len(f.streamed) == 0:
		f.print("    logs      gangd logs %s", g.ID)
	}
	if g.HasFinalCheckpoint(f.t.now()) {
		f.print("    download  gangd download -checkpoint %s PATH", g.ID)
	} else if text := f.t.finalCheckpointText(g); text != "" {
		f.print("    output    the final checkpoint %s", text)
	}
}

// spentText says where the time went.
func spentText(g client.Gang) string {
	at := g.Times
	if at.Ended == 0 {
		return ""
	}
	text := " after " + duration(millis(at.Ended).Sub(millis(g.Accepted)))
	if n := len(g.Attempts); g.State == client.Failed && n > 0 && g.Attempts[n-1].N == g.Attempt && g.Attempts[n-1].Ended > at.Started {
		at.Ended = min(at.Ended, g.Attempts[n-1].Ended) // it may have waited for a lost node since
	}
	if at.Decided == 0 || at.Started == 0 {
		return text
	}
	// Before a later attempt was decided, the gang did more than wait.
	before := fmt.Sprintf("waited %s, started", duration(millis(at.Decided).Sub(millis(g.Accepted))))
	if g.Attempt > 1 {
		before = fmt.Sprintf("attempt %d started", g.Attempt)
	}
	return text + fmt.Sprintf(": %s in %s, ran %s", before,
		duration(millis(at.Started).Sub(millis(at.Decided))), duration(millis(at.Ended).Sub(millis(at.Started))))
}

// goesOn says that leaving does not end the gangs.
func (f *follower) goesOn() {
	for _, g := range f.gangs {
		if !g.ended {
			fmt.Fprintf(f.t.err, "%s was not cancelled.\nTo check it: gangd status %s\nTo cancel it: gangd cancel %s\n", g.ID, g.ID, g.ID)
		}
	}
}

func (f *follower) print(format string, args ...any) {
	if f.quiet {
		return
	}
	f.erase()
	fmt.Fprintln(f.t.out, cleanLines(fmt.Sprintf(format, args...)))
}

// draw puts the live line on a terminal.
func (f *follower) draw() {
	f.eraseStatus()
	if f.logs.draw() || !f.t.live || f.quiet {
		return
	}
	if text := f.liveText(); text != "" {
		fmt.Fprint(f.t.out, ellipsis(clean(text), max(f.t.width()-1, 0)))
		f.drawn = true
	}
}

// erase makes way for a line of the follower's own.
func (f *follower) erase() {
	f.eraseStatus()
	f.logs.interrupt()
}

// eraseStatus takes the live line away.
func (f *follower) eraseStatus() {
	if f.drawn {
		f.t.eraseLine()
		f.drawn = false
	}
}

// since is when the present state of a gang began, as its record tells.
func since(g client.Gang) int64 {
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

func (f *follower) liveText() string {
	var parts []string
	for _, g := range f.gangs {
		switch {
		case g.ended:
		case len(f.gangs) > 1 || g.Array != nil:
			parts = append(parts, strings.TrimSpace(fmt.Sprintf("%s %s %s", g.ID, stateText(g.Gang), stepText(g.Progress))))
		case g.State == client.Running && hasSteps(g.Progress) && g.Reason == "":
			return "    " + progressText(*g.Progress, f.t.now().Sub(g.heard), 30)
		default:
			text := fmt.Sprintf("    %s for %s", stateText(g.Gang), duration(f.t.now().Sub(millis(since(g.Gang)))))
			if g.Reason != "" {
				text += ": " + g.Reason
			}
			return text
		}
	}
	return strings.Join(parts, " | ")
}

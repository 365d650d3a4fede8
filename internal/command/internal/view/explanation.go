package view

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/terminal"
)

// ShowExplanation prints the output of "gangd explain".
func ShowExplanation(t *terminal.Terminal, e client.Explanation) {
	fmt.Fprintln(t.Out, display.Clean(summary(t, e)))
	wait := cmp.Or(e.Wait, new(client.WaitReason))
	t.Section(WaitHeading(e.Code), display.KeyValues([][2]string{
		{"Position", queuePositionText(e)}, {"Code", string(e.Code)}, {"Expected start", t.FutureTime(e.Starts)},
		{"Blocked by", wait.BlockedBy}, {"Preempting", strings.Join(wait.Victims, ", ")},
	}))
	t.Section("Blocker", blockerDetails(t, wait.Blocker))
	t.Section("Model", modelLocationText(e.ModelLocation))
	t.Section("Dependencies", DependencyTable(e.Gang))
	if len(e.Ahead) > 0 {
		rows := [][]string{{"Gang ahead", "Tier", "Tenant", "GPUs", "Code"}}
		for _, a := range e.Ahead {
			rows = append(rows, []string{a.ID, a.Tier, a.Tenant, fmt.Sprint(a.GPUs), string(a.Code)})
		}
		t.Section("Order", display.Table(rows))
		if more := e.Position - 1 - len(e.Ahead); more > 0 {
			fmt.Fprintf(t.Out, "and %d more\n", more)
		}
	}
	t.Section("Run", display.KeyValues([][2]string{
		{"GPUs", actualGPUsText(e)}, {"Started", startedText(t, e)}, {"Expected end", t.FutureTime(e.Ends)}, {"Preemptible", t.FutureTime(e.Protected)},
	}))
	t.Section("Checkpoint", checkpointDetails(t, e.Gang))
	t.Section("Last save", display.Clean(e.StopError))
	t.Section("Attempts", attemptCostTable(t, e.Gang))
	t.Section("Warning", display.Clean(PreemptionWarning(e.Gang)))
}

func blockerDetails(t *terminal.Terminal, b client.Blocker) string {
	if b.Protection == "" {
		return ""
	}
	timeIn := func(ms int64) string {
		if ms == 0 {
			return ""
		}
		return t.FutureTime(t.Now().UnixMilli() + ms)
	}
	return display.KeyValues([][2]string{
		{"Gang", cmp.Or(b.ID, "another tenant's")}, {"Protection", b.Protection + ": " + b.Detail},
		{"Protection ends", cmp.Or(timeIn(b.ForMillis), "at no fixed time")}, {"Expected end", timeIn(b.EndsInMillis)},
	})
}

// summary returns the first line of an explanation: the gang's state and the main reason for it.
func summary(t *terminal.Terminal, e client.Explanation) string {
	switch {
	case e.Code == client.WaitBlobStore || e.Code == client.WaitNodeSuspect || e.Code == client.WaitLastSave:
		return fmt.Sprintf("%s is %s: %s", e.ID, e.State, e.Reason)
	case e.Code == client.WaitHeld && e.State != client.Queued:
		return fmt.Sprintf("%s is %s: %s; %s", e.ID, TargetText(e.Gang), e.Why, e.Reason)
	case e.Reason != "":
		return fmt.Sprintf("%s is pending: %s", e.ID, e.Reason)
	case e.State == client.Cancelled:
		return fmt.Sprintf("%s was %s", e.ID, cmp.Or(e.Why, string(e.State)))
	case e.State.Terminal() && e.Why != "":
		return fmt.Sprintf("%s has %s: %s", e.ID, e.State, e.Why)
	case e.State.Terminal():
		return fmt.Sprintf("%s has %s", e.ID, e.State)
	case e.State == client.Preempting || e.State == client.Recovering || e.State == client.Stopping:
		return fmt.Sprintf("%s is %s: %s", e.ID, TargetText(e.Gang), e.Why)
	}
	return fmt.Sprintf("%s is %s", e.ID, e.State)
}

func queuePositionText(e client.Explanation) string {
	if e.Position == 0 {
		return ""
	}
	return fmt.Sprintf("%d of %d", e.Position, e.Waiting)
}

func startedText(t *terminal.Terminal, e client.Explanation) string {
	if !e.State.Placed() {
		return ""
	}
	return t.PastTime(e.Times.Started)
}

// actualGPUsText returns the size at which a gang runs, with its preferred size if that differs.
func actualGPUsText(e client.Explanation) string {
	switch gpus := e.Size(); {
	case len(e.Members) == 0 || !e.State.Placed():
		return ""
	case gpus == e.GPUs:
		return fmt.Sprint(gpus)
	default:
		return fmt.Sprintf("%d (preferred: %d)", gpus, e.GPUs)
	}
}

// attemptCostTable shows why each attempt ended, which gang preempted it, and the GPU time that was lost.
func attemptCostTable(t *terminal.Terminal, g client.Gang) string {
	if len(g.Attempts) == 0 {
		return ""
	}
	rows := [][]string{{"Attempt", "Ended", "Ran", "Cause", "For", "Checkpoint", "GPU time lost", "Reason"}}
	for _, a := range g.Attempts {
		ran := ""
		if a.Started > 0 {
			ran = display.Duration(time.Duration(a.Ended-a.Started) * time.Millisecond)
		}
		why := a.Why
		if a.For != "" {
			why = "" // the reason would only repeat the For column
		}
		ended := display.Duration(t.Now().Sub(display.UnixMilli(a.Ended))) + " ago"
		rows = append(rows, []string{fmt.Sprint(a.N), ended, ran, causeText(a), a.For, savedStep(a), display.GPUTime(a.LostGPUMillis), why})
	}
	return t.Fit(display.Table(rows))
}

// causeText returns why gangd ended an attempt, and whether the attempt could save first.
func causeText(a client.Attempt) string {
	if a.Mode == "" {
		return a.Cause
	}
	return a.Cause + ", " + a.Mode
}

// savedStep returns the step from which the next attempt resumed.
func savedStep(a client.Attempt) string {
	switch {
	case a.SavedStep == 0 || a.Why == "": // no attempt follows a successful one
		return ""
	case a.SavedOf == 0: // a program that saves on a signal reports no steps
		return "yes"
	}
	return fmt.Sprintf("step %d", a.SavedStep)
}

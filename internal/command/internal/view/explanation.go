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
func ShowExplanation(t *terminal.Terminal, o client.Explanation) {
	fmt.Fprintln(t.Out, display.Clean(summary(t, o)))
	wait := cmp.Or(o.Wait, new(client.WaitReason))
	t.Section(WaitHeading(o.Code), display.KeyValues([][2]string{
		{"Position", queuePositionText(o)}, {"Code", string(o.Code)}, {"Expected start", t.FutureTime(o.Starts)},
		{"Blocked by", wait.BlockedBy}, {"Preempting", strings.Join(wait.Victims, ", ")},
	}))
	t.Section("Blocker", blockerDetails(t, wait.Blocker))
	t.Section("Model", modelLocationText(o.ModelLocation))
	t.Section("Dependencies", DependencyTable(o.Gang))
	if len(o.Ahead) > 0 {
		rows := [][]string{{"Gang ahead", "Tier", "Tenant", "GPUs", "Code"}}
		for _, a := range o.Ahead {
			rows = append(rows, []string{a.ID, a.Tier, a.Tenant, fmt.Sprint(a.GPUs), string(a.Code)})
		}
		t.Section("Order", display.Table(rows))
		if more := o.Position - 1 - len(o.Ahead); more > 0 {
			fmt.Fprintf(t.Out, "and %d more\n", more)
		}
	}
	t.Section("Run", display.KeyValues([][2]string{
		{"GPUs", actualGPUsText(o)}, {"Started", startedText(t, o)}, {"Expected end", t.FutureTime(o.Ends)}, {"Preemptible", t.FutureTime(o.Protected)},
	}))
	t.Section("Checkpoint", checkpointDetails(t, o.Gang))
	t.Section("Last save", display.Clean(o.StopError))
	t.Section("Attempts", attemptCostTable(t, o.Gang))
	t.Section("Warning", display.Clean(PreemptionWarning(o.Gang)))
}

func blockerDetails(t *terminal.Terminal, b client.Blocker) string {
	if b.Protection == "" {
		return ""
	}
	in := func(ms int64) string {
		if ms == 0 {
			return ""
		}
		return t.FutureTime(t.Now().UnixMilli() + ms)
	}
	return display.KeyValues([][2]string{
		{"Gang", cmp.Or(b.ID, "another tenant's")}, {"Protection", b.Protection + ": " + b.Detail},
		{"Protection ends", cmp.Or(in(b.ForMillis), "at no fixed time")}, {"Expected end", in(b.EndsInMillis)},
	})
}

// summary returns the first line of an explanation: the gang's state and the main reason for it.
func summary(t *terminal.Terminal, o client.Explanation) string {
	switch {
	case o.Code == client.WaitBlobStore || o.Code == client.WaitNodeSuspect || o.Code == client.WaitLastSave:
		return fmt.Sprintf("%s is %s: %s", o.ID, o.State, o.Reason)
	case o.Code == client.WaitHeld && o.State != client.Queued:
		return fmt.Sprintf("%s is %s: %s; %s", o.ID, TargetText(o.Gang), o.Why, o.Reason)
	case o.Reason != "":
		return fmt.Sprintf("%s is pending: %s", o.ID, o.Reason)
	case o.State == client.Cancelled:
		return fmt.Sprintf("%s was %s", o.ID, cmp.Or(o.Why, string(o.State)))
	case o.State.Terminal() && o.Why != "":
		return fmt.Sprintf("%s has %s: %s", o.ID, o.State, o.Why)
	case o.State.Terminal():
		return fmt.Sprintf("%s has %s", o.ID, o.State)
	case o.State == client.Preempting || o.State == client.Recovering || o.State == client.Stopping:
		return fmt.Sprintf("%s is %s: %s", o.ID, TargetText(o.Gang), o.Why)
	}
	return fmt.Sprintf("%s is %s", o.ID, o.State)
}

func queuePositionText(o client.Explanation) string {
	if o.Position == 0 {
		return ""
	}
	return fmt.Sprintf("%d of %d", o.Position, o.Waiting)
}

func startedText(t *terminal.Terminal, o client.Explanation) string {
	if !o.State.Placed() {
		return ""
	}
	return t.PastTime(o.Times.Started)
}

// actualGPUsText returns the size at which a gang runs, with its preferred size if that differs.
func actualGPUsText(o client.Explanation) string {
	switch gpus := o.Size(); {
	case len(o.Members) == 0 || !o.State.Placed():
		return ""
	case gpus == o.GPUs:
		return fmt.Sprint(gpus)
	default:
		return fmt.Sprintf("%d (preferred: %d)", gpus, o.GPUs)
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
			why = "" // it would only repeat the For column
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

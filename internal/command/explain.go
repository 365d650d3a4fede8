package command

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
)

// ExplainCommand implements "gangd explain".
type ExplainCommand struct {
	asJSON bool
}

// Describe returns the command's name and help text.
func (*ExplainCommand) Describe() Description {
	return Description{
		Name:      "explain",
		Arguments: " ID",
		ShowsOnly: true,
		Synopsis:  "Explain why a gang is pending or was stopped",
		Text: "For a pending gang, shows the reason, the gangs ahead of it and its expected start. It\n" +
			"also shows where the gang's model is: on the GPUs of lanes that the gang could use,\n" +
			"parked in their host RAM, or on the disks of nodes. If a running gang blocks it, shows\n" +
			"what protects that gang from preemption, and until when.\n\n" +
			"For a running gang, shows its expected end. For each finished attempt, shows why it\n" +
			"stopped, which gang preempted it, and the GPU time lost. A graceful stop takes a\n" +
			"checkpoint first; a hard stop does not.\n\n" +
			"Expected times are based on each gang's estimate, which defaults to the run time\n" +
			"learned from similar gangs, else its own max_run, else 10 minutes.\n\n" +
			"See \"gangd help ids\" for the forms of ID.",
	}
}

// Flags declares the command's options.
func (cmd *ExplainCommand) Flags(_ *terminal, flags *flag.FlagSet) {
	flags.BoolVar(&cmd.asJSON, "json", false, "Print the API response as JSON.")
}

// Check validates the options and arguments.
func (cmd *ExplainCommand) Check(args []string) error {
	return exactArgs(args, 1, "explain takes one ID")
}

// Run executes the command, and returns its exit code.
func (cmd *ExplainCommand) Run(ctx context.Context, t *terminal, c *client.Client, args []string) int {
	found, err := t.lookup(ctx, c, args[0], toShow)
	if err != nil {
		return t.fail(ctx, err)
	} else if found.array != nil {
		t.showArray(found.array, cmd.asJSON)
		return exitOK
	}
	if found.video != nil && !cmd.asJSON {
		err = t.showVideo(found, false, func() error { return t.explainGang(ctx, c, found, false) })
	} else {
		err = t.explainGang(ctx, c, found, cmd.asJSON)
	}
	if err != nil {
		return t.fail(ctx, err)
	}
	return exitOK
}

func (t *terminal) explainGang(ctx context.Context, c *client.Client, found target, asJSON bool) error {
	id, err := found.gang()
	if err != nil {
		return err
	}
	o, err := c.Explain(ctx, id)
	switch {
	case err != nil:
		return err
	case asJSON:
		t.printJSON(o)
	default:
		t.showOutlook(o)
	}
	return nil
}

func (t *terminal) showOutlook(o client.Explanation) {
	fmt.Fprintln(t.out, clean(t.verdict(o)))
	wait := cmp.Or(o.Wait, new(client.WaitReason))
	t.section(waitHeading(o.Code), keyValues([][2]string{
		{"Position", ofWaiting(o)}, {"Code", string(o.Code)}, {"Expected start", t.ahead(o.Starts)},
		{"Blocked by", wait.BlockedBy}, {"Preempting", strings.Join(wait.Victims, ", ")},
	}))
	t.section("Blocker", t.blockerDetails(wait.Blocker))
	t.section("Model", modelLocationText(o.ModelLocation))
	t.section("Dependencies", dependencyTable(o.Gang))
	if len(o.Ahead) > 0 {
		rows := [][]string{{"Gang ahead", "Tier", "Tenant", "GPUs", "Code"}}
		for _, a := range o.Ahead {
			rows = append(rows, []string{a.ID, a.Tier, a.Tenant, fmt.Sprint(a.GPUs), string(a.Code)})
		}
		t.section("Order", table(rows))
		if more := o.Position - 1 - len(o.Ahead); more > 0 {
			fmt.Fprintf(t.out, "and %d more\n", more)
		}
	}
	t.section("Run", keyValues([][2]string{
		{"GPUs", runsOn(o)}, {"Started", t.started(o)}, {"Expected end", t.ahead(o.Ends)}, {"Preemptible", t.ahead(o.Protected)},
	}))
	t.section("Checkpoint", t.checkpointDetails(o.Gang))
	t.section("Last save", clean(o.StopError))
	t.section("Attempts", t.priceTable(o.Gang))
	t.section("Warning", clean(preemptionWarning(o.Gang)))
}

func (t *terminal) blockerDetails(b client.Blocker) string {
	if b.Protection == "" {
		return ""
	}
	in := func(ms int64) string {
		if ms == 0 {
			return ""
		}
		return t.ahead(t.now().UnixMilli() + ms)
	}
	return keyValues([][2]string{
		{"Gang", cmp.Or(b.ID, "another tenant's")}, {"Protection", b.Protection + ": " + b.Detail},
		{"Protection ends", cmp.Or(in(b.ForMillis), "at no fixed time")}, {"Expected end", in(b.EndsInMillis)},
	})
}

// verdict is the one sentence that says most.
func (t *terminal) verdict(o client.Explanation) string {
	switch {
	case o.Code == client.WaitBlobStore || o.Code == client.WaitNodeSuspect || o.Code == client.WaitLastSave:
		return fmt.Sprintf("%s is %s: %s", o.ID, o.State, o.Reason)
	case o.Code == client.WaitHeld && o.State != client.Queued:
		return fmt.Sprintf("%s is %s: %s; %s", o.ID, targetText(o.Gang), o.Why, o.Reason)
	case o.Reason != "":
		return fmt.Sprintf("%s is pending: %s", o.ID, o.Reason)
	case o.State == client.Cancelled:
		return fmt.Sprintf("%s was %s", o.ID, cmp.Or(o.Why, string(o.State)))
	case o.State.Terminal() && o.Why != "":
		return fmt.Sprintf("%s has %s: %s", o.ID, o.State, o.Why)
	case o.State.Terminal():
		return fmt.Sprintf("%s has %s", o.ID, o.State)
	case o.State == client.Preempting || o.State == client.Recovering || o.State == client.Stopping:
		return fmt.Sprintf("%s is %s: %s", o.ID, targetText(o.Gang), o.Why)
	}
	return fmt.Sprintf("%s is %s", o.ID, o.State)
}

func ofWaiting(o client.Explanation) string {
	if o.Position == 0 {
		return ""
	}
	return fmt.Sprintf("%d of %d", o.Position, o.Waiting)
}

// ahead is a moment to come, as a duration from now.
func (t *terminal) ahead(at int64) string {
	if at == 0 {
		return ""
	}
	left := millis(at).Sub(t.now())
	if left <= 0 {
		return "now"
	}
	layout := time.TimeOnly
	if left >= 24*time.Hour {
		layout = time.DateTime
	}
	return fmt.Sprintf("in %s, at %s UTC", duration(left), millis(at).UTC().Format(layout))
}

func (t *terminal) started(o client.Explanation) string {
	if !o.State.Placed() {
		return ""
	}
	return t.moment(o.Times.Started)
}

// runsOn says at which size a gang runs, where it could have had others.
func runsOn(o client.Explanation) string {
	switch gpus := o.Size(); {
	case len(o.Members) == 0 || !o.State.Placed():
		return ""
	case gpus == o.GPUs:
		return fmt.Sprint(gpus)
	default:
		return fmt.Sprintf("%d (preferred: %d)", gpus, o.GPUs)
	}
}

// priceTable shows how attempts ended, for whom, and what that cost.
func (t *terminal) priceTable(g client.Gang) string {
	if len(g.Attempts) == 0 {
		return ""
	}
	rows := [][]string{{"Attempt", "Ended", "Ran", "Cause", "For", "Checkpoint", "GPU time lost", "Reason"}}
	for _, a := range g.Attempts {
		ran := ""
		if a.Started > 0 {
			ran = duration(time.Duration(a.Ended-a.Started) * time.Millisecond)
		}
		why := a.Why
		if a.For != "" {
			why = "" // it says the same in more words
		}
		ended := duration(t.now().Sub(millis(a.Ended))) + " ago"
		rows = append(rows, []string{fmt.Sprint(a.N), ended, ran, causeText(a), a.For, savedStep(a), gpuTime(a.LostGPUMillis), why})
	}
	return t.fit(table(rows))
}

// causeText says why gangd ended an attempt, and whether it saved its state first.
func causeText(a client.Attempt) string {
	if a.Mode == "" {
		return a.Cause
	}
	return a.Cause + ", " + a.Mode
}

// savedStep is the step that the next attempt went on from.
func savedStep(a client.Attempt) string {
	switch {
	case a.SavedStep == 0 || a.Why == "": // nothing followed the one that went well
		return ""
	case a.SavedOf == 0: // a program that saves on a signal tells no steps
		return "yes"
	}
	return fmt.Sprintf("step %d", a.SavedStep)
}

// gpuTime shows GPU time: seconds, or hours where it is long.
func gpuTime(ms int64) string {
	switch {
	case ms == 0:
		return ""
	case ms < 10_000:
		return fmt.Sprintf("%.1f GPU-s", float64(ms)/1000)
	case ms < 3_600_000:
		return fmt.Sprintf("%.0f GPU-s", float64(ms)/1000)
	default:
		return fmt.Sprintf("%.1f GPU-h", float64(ms)/3_600_000)
	}
}

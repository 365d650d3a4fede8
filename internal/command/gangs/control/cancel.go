package control

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"slices"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/gangflags"
	"github.com/gangd/gangd/internal/command/internal/lookup"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/command/internal/view"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/video"
)

// CancelCommand implements "gangd cancel".
type CancelCommand struct {
	filter client.GangFilter
	asJSON bool
	all    bool
	dryRun bool
	save   bool
	stop   stopFlags
}

// Describe returns the command's name and help text.
func (*CancelCommand) Describe() cmdline.Description {
	return cmdline.Description{
		Name:      "cancel",
		Arguments: " [ID...]",
		Synopsis:  "Cancel gangs",
		Text: "Removes gangs from the queue or stops their processes. Does not ask for confirmation\n" +
			"or wait for the processes to exit, and is safe to repeat. See \"gangd help ids\" for the\n" +
			"forms of ID.\n\n" +
			"Without IDs, cancels the active gangs that match all filters, pending ones first.\n" +
			"Filters and arrays skip finished gangs. Naming a gang that has succeeded or failed\n" +
			"exits with 1.\n\n" +
			"With -save, it stops gangs and waits as \"gangd pause\" does, so that \"gangd rerun\n" +
			"-resume\" can continue them. -detach, -force and -timeout require -save.",
	}
}

// Flags declares the command's options.
func (cmd *CancelCommand) Flags(t *terminal.Terminal, flags *flag.FlagSet) {
	gangflags.Filter(t, flags, &cmd.filter)
	flags.BoolVar(&cmd.asJSON, "json", false, "Print the API response as JSON.")
	flags.BoolVar(&cmd.all, "all", false, "Cancel every active gang that the token can see.")
	flags.BoolVar(&cmd.dryRun, "dry-run", false, "List the selected gangs, and cancel nothing.")
	flags.BoolVar(&cmd.save, "save", false, "Wait for a last save.")
	cmd.stop.declare(flags)
}

// Check validates the options and arguments.
func (cmd *CancelCommand) Check(args []string) error {
	if !cmd.save && cmd.stop != (stopFlags{}) {
		return errors.New("-detach, -force and -timeout require -save")
	}
	return gangflags.CheckTargets(args, cmd.filter, cmd.all)
}

// Run executes the command, and returns its exit code.
func (cmd *CancelCommand) Run(ctx context.Context, t *terminal.Terminal, c *client.Client, args []string) int {
	if len(args) == 1 && !cmd.dryRun && !cmd.save {
		if code, handled := changeArray(ctx, t, c, args[0], (*client.Client).CancelArray, "is cancelled", cmd.asJSON); handled {
			return code
		}
	}
	cmd.filter.State = cmp.Or(cmd.filter.State, client.AnyActive)
	selected, err := lookup.Select(ctx, t, c, args, cmd.filter, lookup.ToChange)
	gangs := selected.Gangs.Gangs
	videos := selected.Videos
	switch {
	case err != nil:
		return cmdline.FailQuery(ctx, t, err)
	case cmd.dryRun && cmd.asJSON:
		return t.PrintJSON(selected)
	case cmd.dryRun, len(gangs)+len(videos) == 0 && !cmd.asJSON:
		printSelection(t, selected, c.User())
		return exit.OK
	case cmd.save:
		return saveAndStop(ctx, t, c, c.SaveAndCancel, selected, cmd.stop, cmd.asJSON)
	case len(args) == 1 && len(videos) == 1:
		return cancelVideo(ctx, t, c, videos[0].ID, cmd.asJSON)
	case len(args) == 1 && len(gangs) == 1:
		return cancelOne(ctx, t, c, gangs[0].ID, cmd.asJSON)
	}
	return cancelMany(ctx, t, c, gangs, videos, cmd.asJSON)
}

func printSelection(t *terminal.Terminal, s lookup.Selection, user string) {
	if s.Total > 0 || len(s.Videos) == 0 {
		view.PrintGangs(t, s.Gangs.Gangs, user)
	}
	for _, v := range s.Videos {
		view.PrintVideoLine(t, v)
	}
}

func cancelOne(ctx context.Context, t *terminal.Terminal, c *client.Client, id string, asJSON bool) int {
	g, err := c.Cancel(ctx, id)
	if v, isVideo := video.FromGangID(gang.ID(id)); isVideo && client.ErrorCode(err) == client.CodeEnded {
		err = fmt.Errorf("%w; if its video is still being validated, run: gangd cancel %s", err, v)
	}
	if err != nil {
		return cmdline.Fail(ctx, t, err)
	}
	if asJSON {
		return t.PrintJSON(g)
	}
	printCancelled(t, client.CancelResult{ID: g.ID, State: g.State})
	if g.OutputWarning != "" {
		fmt.Fprintf(t.Err, "Warning: %s: %s\n", g.ID, display.Clean(g.OutputWarning))
	}
	return exit.OK
}

// cancelMany cancels pending gangs first, so that they do not start on the GPUs of the others. A gang that has already
// finished is not an error.
func cancelMany(ctx context.Context, t *terminal.Terminal, c *client.Client, gangs []client.Gang, videos []client.Video, asJSON bool) int {
	var pending, placed []string
	for _, g := range slices.Backward(gangs) {
		if g.State.Placed() {
			placed = append(placed, g.ID)
		} else {
			pending = append(pending, g.ID)
		}
	}
	results, err := c.CancelMany(ctx, pending...)
	add := func(more client.CancelResults, failure error) {
		results.Results = append(results.Results, more.Results...)
		err = failure
	}
	if err == nil {
		add(cancelVideos(ctx, c, videos))
	}
	if err == nil {
		add(c.CancelMany(ctx, placed...))
	}
	if asJSON {
		t.PrintJSON(results)
	} else {
		for _, r := range results.Results {
			printCancelled(t, r)
		}
	}
	if refusal, ok := errors.AsType[*client.Error](err); ok && refusal.StatusCode == http.StatusForbidden {
		return cmdline.Fail(ctx, t, err)
	}
	if err != nil {
		return cmdline.Fail(ctx, t, fmt.Errorf("%d of %d cancellations are confirmed, so repeat the command: %w", len(results.Results), len(gangs)+len(videos), err))
	}
	return exit.OK
}

func printCancelled(t *terminal.Terminal, r client.CancelResult) {
	switch {
	case r.Error != "":
		fmt.Fprintf(t.Out, "%s was not cancelled: %s\n", r.ID, r.Error)
	case r.State == client.Cancelled:
		fmt.Fprintf(t.Out, "%s is cancelled\n", r.ID)
	default:
		fmt.Fprintf(t.Out, "%s is stopping; its GPUs will be released when its processes exit\n", r.ID)
	}
}

// cancelVideos cancels videos, the queued ones first so that they do not start on the GPUs of the others. Like
// CancelMany for gangs, it reports a video that has already finished in its result.
func cancelVideos(ctx context.Context, c *client.Client, videos []client.Video) (client.CancelResults, error) {
	var results client.CancelResults
	for _, queued := range []bool{true, false} {
		for _, v := range videos {
			if (v.Status == client.VideoQueued) != queued {
				continue
			}
			after, err := c.CancelVideo(ctx, v.ID)
			switch {
			case client.ErrorCode(err) == client.CodeEnded:
				results.Results = append(results.Results, client.CancelResult{ID: v.ID, Code: client.CodeEnded, Error: err.Error()})
			case err != nil:
				return results, err
			default:
				results.Results = append(results.Results, videoCancelResult(after))
			}
		}
	}
	return results, nil
}

func videoCancelResult(v client.Video) client.CancelResult {
	if v.Stage == client.StageCancelled {
		return client.CancelResult{ID: v.ID, State: client.Cancelled}
	}
	return client.CancelResult{ID: v.ID, State: client.Stopping}
}

func cancelVideo(ctx context.Context, t *terminal.Terminal, c *client.Client, id string, asJSON bool) int {
	v, err := c.CancelVideo(ctx, id)
	if err != nil {
		return cmdline.Fail(ctx, t, err)
	}
	if asJSON {
		return t.PrintJSON(v)
	}
	printCancelled(t, videoCancelResult(v))
	return exit.OK
}

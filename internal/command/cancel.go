package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/video"
)

func cancelCommand(t *terminal) *command {
	flags := newFlags("cancel")
	filter := t.filterFlags(flags)
	asJSON := flags.Bool("json", false, "Print the API response as JSON.")
	all := flags.Bool("all", false, "Cancel every active gang that the token can see.")
	dryRun := flags.Bool("dry-run", false, "List the selected gangs, and cancel nothing.")
	save := flags.Bool("save", false, "Wait for a last save.")
	stop := newStopFlags(flags)
	return &command{
		name: "cancel", arguments: " [ID...]", flags: flags,
		synopsis: "Cancel gangs",
		text: "Removes gangs from the queue or stops their processes. Does not ask for confirmation\n" +
			"or wait for the processes to exit, and is safe to repeat. See \"gangd help ids\" for the\n" +
			"forms of ID.\n\n" +
			"Without IDs, cancels the active gangs that match all filters, pending ones first.\n" +
			"Filters and arrays skip finished gangs. Naming a gang that has succeeded or failed\n" +
			"exits with 1.\n\n" +
			"With -save, it stops gangs and waits as \"gangd pause\" does, so that \"gangd rerun\n" +
			"-resume\" can continue them. -detach, -force and -timeout require -save.",
		check: func(args []string) error {
			if !*save && *stop != (stopFlags{}) {
				return errors.New("-detach, -force and -timeout require -save")
			}
			return checkTargets(args, *filter, *all)
		},
		action: t.withClient(flags, func(ctx context.Context, c *client.Client, args []string) int {
			if len(args) == 1 && !*dryRun && !*save {
				if code, handled := t.changeArray(ctx, c, args[0], (*client.Client).CancelArray, "is cancelled", *asJSON); handled {
					return code
				}
			}
			filter.State = cmp.Or(filter.State, client.AnyActive)
			selected, err := t.selectTargets(ctx, c, args, *filter, toChange)
			gangs, videos := selected.Gangs.Gangs, selected.Videos
			switch {
			case err != nil:
				return t.failQuery(ctx, err)
			case *dryRun && *asJSON:
				return t.printJSON(selected)
			case *dryRun, len(gangs)+len(videos) == 0 && !*asJSON:
				t.printSelection(selected, c.User())
				return exitOK
			case *save:
				return t.saveAndStop(ctx, c, c.SaveAndCancel, selected, *stop, *asJSON)
			case len(args) == 1 && len(videos) == 1:
				return t.cancelVideo(ctx, c, videos[0].ID, *asJSON)
			case len(args) == 1 && len(gangs) == 1:
				return t.cancelOne(ctx, c, gangs[0].ID, *asJSON)
			}
			return t.cancelMany(ctx, c, gangs, videos, *asJSON)
		}),
	}
}

func (t *terminal) printSelection(s selection, user string) {
	if s.Total > 0 || len(s.Videos) == 0 {
		t.printGangs(s.Gangs.Gangs, user)
	}
	for _, v := range s.Videos {
		t.printVideoLine(v)
	}
}

func (t *terminal) cancelOne(ctx context.Context, c *client.Client, id string, asJSON bool) int {
	g, err := c.Cancel(ctx, id)
	if v, isVideo := video.OfGang(gang.ID(id)); isVideo && client.ErrorCode(err) == client.CodeEnded {
		err = fmt.Errorf("%w; if its video is still being validated, run: gangd cancel %s", err, v)
	}
	if err != nil {
		return t.fail(ctx, err)
	}
	if asJSON {
		return t.printJSON(g)
	}
	t.printCancelled(client.CancelResult{ID: g.ID, State: g.State})
	if g.OutputWarning != "" {
		fmt.Fprintf(t.err, "Warning: %s: %s\n", g.ID, clean(g.OutputWarning))
	}
	return exitOK
}

// cancelMany takes pending gangs first, so that they do not start on the GPUs of the others.
// A gang that has already finished is not an error.
func (t *terminal) cancelMany(ctx context.Context, c *client.Client, gangs []client.Gang, videos []client.Video, asJSON bool) int {
	var pending, placed []string
	for _, g := range slices.Backward(gangs) {
		if g.State.Placed() {
			placed = append(placed, g.ID)
		} else {
			pending = append(pending, g.ID)
		}
	}
	done, err := c.CancelMany(ctx, pending...)
	add := func(more client.CancelResults, failure error) {
		done.Results, err = append(done.Results, more.Results...), failure
	}
	if err == nil {
		add(cancelVideos(ctx, c, videos))
	}
	if err == nil {
		add(c.CancelMany(ctx, placed...))
	}
	if asJSON {
		t.printJSON(done)
	} else {
		for _, r := range done.Results {
			t.printCancelled(r)
		}
	}
	if refusal, ok := errors.AsType[*client.Error](err); ok && refusal.StatusCode == http.StatusForbidden {
		return t.fail(ctx, err)
	}
	if err != nil {
		return t.fail(ctx, fmt.Errorf("%d of %d cancellations are confirmed, so repeat the command: %w", len(done.Results), len(gangs)+len(videos), err))
	}
	return exitOK
}

func (t *terminal) printCancelled(r client.CancelResult) {
	switch {
	case r.Error != "":
		fmt.Fprintf(t.out, "%s was not cancelled: %s\n", r.ID, r.Error)
	case r.State == client.Cancelled:
		fmt.Fprintf(t.out, "%s is cancelled\n", r.ID)
	default:
		fmt.Fprintf(t.out, "%s is stopping; its GPUs will be released when its processes exit\n", r.ID)
	}
}

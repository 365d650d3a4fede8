package control

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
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

// DeleteCommand implements "gangd delete".
type DeleteCommand struct {
	filter client.GangFilter
	asJSON bool
	all    bool
	dryRun bool
}

// Describe returns the command's name and help text.
func (*DeleteCommand) Describe() cmdline.Description {
	return cmdline.Description{
		Name:      "delete",
		Arguments: " [ID...]",
		Synopsis:  "Delete finished gangs with all their data",
		Text: "Deletes the record, logs, output, checkpoints and project of finished gangs and arrays.\n" +
			"What another gang uses stays for as long as that gang. Does not ask for confirmation,\n" +
			"cannot be undone, and is safe to repeat. Each argument is a full ID, or the exact name of\n" +
			"only one of your own gangs or arrays.\n\n" +
			"Without IDs, deletes the finished gangs that match all filters, except those of videos.\n" +
			"Exits with 1 if a gang stays, because it, its array or a gang that depends on it is active.",
	}
}

// Flags declares the command's options.
func (cmd *DeleteCommand) Flags(t *terminal.Terminal, flags *flag.FlagSet) {
	gangflags.Filter(t, flags, &cmd.filter)
	flags.BoolVar(&cmd.asJSON, "json", false, "Print the API response as JSON.")
	flags.BoolVar(&cmd.all, "all", false, "Delete every finished gang that the token can see.")
	flags.BoolVar(&cmd.dryRun, "dry-run", false, "Print the IDs of the selected gangs, and delete nothing.")
}

// Check validates the options and arguments.
func (cmd *DeleteCommand) Check(args []string) error {
	return gangflags.CheckTargets(args, cmd.filter, cmd.all)
}

// Run executes the command, and returns its exit code.
func (cmd *DeleteCommand) Run(ctx context.Context, t *terminal.Terminal, c *client.Client, args []string) int {
	ids, err := selectForDeletion(ctx, t, c, args, cmd.filter)
	switch {
	case err != nil:
		return cmdline.FailQuery(ctx, t, err)
	case cmd.dryRun && cmd.asJSON:
		return t.PrintJSON(client.DeleteRequest{IDs: ids})
	case cmd.dryRun:
		for _, id := range ids {
			fmt.Fprintln(t.Out, id)
		}
		return exit.OK
	}
	return deleteGangs(ctx, t, c, ids, cmd.asJSON)
}

// selectForDeletion returns the gangs that the arguments name or, without any, that match the filter.
func selectForDeletion(ctx context.Context, t *terminal.Terminal, c *client.Client, args []string, filter client.GangFilter) ([]string, error) {
	ids := []string{}
	for _, arg := range args {
		named, err := resolveForDeletion(ctx, c, arg)
		if err != nil {
			return nil, err
		}
		for _, id := range named {
			if !slices.Contains(ids, id) {
				ids = append(ids, id)
			}
		}
	}
	if len(args) > 0 {
		return ids, nil
	}
	filter.State = cmp.Or(filter.State, client.AnyFinished)
	selected, err := lookup.Select(ctx, t, c, nil, filter, lookup.ToChange)
	for _, g := range selected.Gangs.Gangs {
		if _, isVideo := video.FromGangID(gang.ID(g.ID)); !isVideo {
			ids = append(ids, g.ID)
		}
	}
	return ids, err
}

// resolveForDeletion returns the gangs that an argument names. Unlike in other commands, it accepts no prefix, and does
// not choose among several matches, because repeating the command would then delete another gang.
func resolveForDeletion(ctx context.Context, c *client.Client, arg string) ([]string, error) {
	if lookup.IsVideoArgument(arg) {
		return nil, fmt.Errorf("%s is a video; delete it with DELETE /v1/videos/ID", arg)
	}
	found, isID, err := lookup.ByID(ctx, c, arg, nil)
	if err != nil {
		return nil, err
	}
	if !isID {
		id, err := onlyMatch(ctx, c, arg)
		if err != nil {
			return nil, err
		}
		found, isID, err = lookup.ByID(ctx, c, id, nil)
		if err != nil || !isID {
			return []string{id}, err // its files may remain after its record is gone
		}
	}
	if found.Array == nil {
		return []string{found.ID}, nil
	}
	var ids []string
	for _, element := range found.Array.Gangs {
		ids = append(ids, element.ID)
	}
	return ids, nil
}

// onlyMatch returns the ID of the caller's only gang or array that is named arg. If no gang has that name but arg has
// the form of an ID, it returns arg itself.
func onlyMatch(ctx context.Context, c *client.Client, arg string) (string, error) {
	own, err := lookup.ListNamed(ctx, c, arg, client.GangFilter{Owner: client.OwnerMe, Limit: lookup.MaxCandidates})
	switch {
	case err != nil:
		return "", err
	case len(own.Gangs) > 1:
		return "", fmt.Errorf("%w\nGive full IDs, or delete all of them with -mine -name %s", lookup.NewAmbiguousError("gangs", arg, true, own, view.GroupID), arg)
	case len(own.Gangs) == 1 && lookup.SearchError(own) == nil:
		return view.GroupID(own.Gangs[0]), nil
	}
	all, err := lookup.ListNamed(ctx, c, arg, client.GangFilter{Limit: lookup.MaxCandidates})
	_, parseErr := gang.ParseID(arg)
	switch {
	case err != nil:
		return "", err
	case len(all.Gangs) == 0 && parseErr == nil:
		return arg, nil
	case lookup.SearchError(own) != nil:
		return "", errors.New("the archive was not searched to its end; give a full ID")
	case len(all.Gangs) > 0:
		return "", lookup.ForeignError(c, arg, all)
	}
	return "", fmt.Errorf("no gang has the name or full ID %q", arg)
}

// deleteGangs deletes gangs, prints the results, and returns the exit code. A gang that does not exist counts as a
// success, so that the command can be repeated.
func deleteGangs(ctx context.Context, t *terminal.Terminal, c *client.Client, ids []string, asJSON bool) int {
	results, err := c.Delete(ctx, ids...)
	if asJSON {
		t.PrintJSON(results)
	} else {
		printDeleted(t, results.Results, len(ids))
	}
	if err != nil && client.ErrorCode(err) != client.CodeForbidden {
		err = fmt.Errorf("%d of %d deletions are confirmed, so repeat the command: %w", len(results.Results), len(ids), err)
	}
	if err != nil {
		return cmdline.Fail(ctx, t, err)
	}
	remains := func(r client.DeleteResult) bool { return !r.Deleted && r.Code != client.CodeNotFound }
	if slices.ContainsFunc(results.Results, remains) {
		return exit.Refused
	}
	return exit.OK
}

func printDeleted(t *terminal.Terminal, results []client.DeleteResult, selected int) {
	if selected == 0 {
		fmt.Fprintln(t.Out, "No gangs")
	}
	for _, r := range results {
		switch {
		case r.Deleted:
			fmt.Fprintf(t.Out, "%s is deleted\n", r.ID)
		case r.Code == client.CodeNotFound:
			fmt.Fprintf(t.Out, "%s does not exist, or was already deleted\n", r.ID)
		default:
			fmt.Fprintf(t.Err, "%s was not deleted: %s\n", r.ID, display.Clean(r.Error))
		}
	}
}

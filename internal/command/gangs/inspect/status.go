package inspect

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/gangflags"
	"github.com/gangd/gangd/internal/command/internal/imageimport"
	"github.com/gangd/gangd/internal/command/internal/lookup"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/command/internal/view"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// StatusCommand implements "gangd status".
type StatusCommand struct {
	filter                      client.GangFilter
	asJSON, quiet, all, verbose bool
}

// Describe returns the command's name and help text.
func (*StatusCommand) Describe() cmdline.Description {
	return cmdline.Description{
		Name:      "status",
		Arguments: " [ID]",
		ShowsOnly: true,
		Synopsis:  "List gangs or show the status of one",
		Text: "Lists placed gangs, then pending gangs in queue order, then finished gangs until\n" +
			"they are deleted or expire. An array takes one line, except with -array, -quiet or\n" +
			"-json. A gang that changes state or position can move between pages, except with -sort\n" +
			"newest or -sort oldest.\n\n" +
			"Each line has the gang's command and [labels]. If they are too long, what they share with\n" +
			"other gangs of the same name is left out. Without filters, the list also has the image\n" +
			"imports that submissions are waiting for.\n\n" +
			"Given an ID, shows that gang or array in detail: its command, git commit and submitter, its\n" +
			"nodes, and its last 8 attempts. See \"gangd help ids\" for the forms of ID.",
	}
}

// Flags declares the command's options.
func (cmd *StatusCommand) Flags(t *terminal.Terminal, flags *flag.FlagSet) {
	gangflags.Filter(t, flags, &cmd.filter)
	flags.BoolVar(&cmd.asJSON, "json", false, "Print the API response as JSON.")
	flags.BoolVar(&cmd.quiet, "quiet", false, "List only IDs.")
	flags.BoolVar(&cmd.verbose, "verbose", false, "With an ID, also show the gang's variables, lanes, Nomad allocations and start phases.\nIn a list, show commits and whole commands. Operators and viewers also see parked models.")
	flags.BoolVar(&cmd.all, "all", false, "List every page.")
	flags.IntVar(&cmd.filter.Limit, "limit", 0, "List `N` gangs per page, up to 10000. Default: 1000.")
	flags.StringVar(&cmd.filter.Cursor, "cursor", "", "Continue at the `CURSOR` that the previous page printed.")
	flags.StringVar(&cmd.filter.Sort, "sort", "", "List in this `ORDER`: queue, active, newest or oldest.")
}

// Check validates the options and arguments.
func (cmd *StatusCommand) Check(args []string) error {
	switch {
	case len(args) > 1:
		return errors.New("status takes one ID")
	case len(args) == 1 && (cmd.filter != client.GangFilter{} || cmd.all || cmd.quiet):
		return errors.New("an ID cannot be combined with list options")
	case cmd.quiet && cmd.asJSON:
		return errors.New("-quiet cannot be combined with -json")
	}
	return nil
}

// Run executes the command, and returns its exit code.
func (cmd *StatusCommand) Run(ctx context.Context, t *terminal.Terminal, c *client.Client, args []string) int {
	var err error
	if len(args) == 0 {
		err = cmd.listGangs(ctx, t, c, cmd.filter)
	} else {
		err = cmd.showGang(ctx, t, c, args[0])
		if (errors.Is(err, lookup.ErrNoMatch) || lookup.IsNotFound(err)) && !cmd.asJSON {
			imageimport.List(ctx, t, c)
		}
	}
	if err != nil {
		return cmdline.FailQuery(ctx, t, err)
	}
	return exit.OK
}

// maxListPages is the most requests that status makes to fill one page from the archive.
const maxListPages = 50

func (cmd *StatusCommand) fetchGangs(ctx context.Context, t *terminal.Terminal, c *client.Client, filter client.GangFilter) (list client.Gangs, err error) {
	queueOrder := filter.Sort == "" && filter.Cursor == "" && !cmd.asJSON
	if queueOrder && !cmd.all { // in queue order, gangs would move between the pages of -all
		filter.Sort = client.SortQueue
	}
	filter.GroupArrays = !cmd.asJSON && !cmd.quiet && filter.Array == ""
	if cmd.all {
		list.Gangs, err = lookup.AllGangs(ctx, t, c, filter)
		list.Total = len(list.Gangs)
	} else {
		list, err = lookup.ListPages(ctx, c, filter, maxListPages)
	}
	if queueOrder {
		sortQueue(list.Gangs)
	}
	if list.Incomplete != "" {
		lookup.WarnIncomplete(t, list.Incomplete)
	}
	return list, err
}

func (cmd *StatusCommand) listGangs(ctx context.Context, t *terminal.Terminal, c *client.Client, filter client.GangFilter) error {
	list, err := cmd.fetchGangs(ctx, t, c, filter)
	switch {
	case err != nil:
		return err
	case cmd.asJSON:
		t.PrintJSON(list)
		return nil
	case cmd.quiet:
		for _, g := range list.Gangs {
			fmt.Fprintln(t.Out, g.ID)
		}
	default:
		cmd.printList(ctx, t, c, list.Gangs)
	}
	total := fmt.Sprintf(" of %d", list.Total)
	if list.TotalIsMinimum && list.Total > len(list.Gangs) {
		total = fmt.Sprintf(" of at least %d", list.Total)
	} else if list.TotalIsMinimum {
		total = ""
	}
	if list.Next != "" {
		fmt.Fprintf(t.Err, "\nShowing %d%s gangs. Use -all, or -cursor %s for the next page.\n", len(list.Gangs), total, list.Next)
	} else if list.Total > len(list.Gangs) {
		fmt.Fprintf(t.Err, "\nShowing %d%s gangs.\n", len(list.Gangs), total)
	}
	return nil
}

// printList prints the table of gangs and, unless it is filtered, what else is in progress in the cluster.
func (cmd *StatusCommand) printList(ctx context.Context, t *terminal.Terminal, c *client.Client, gangs []client.Gang) {
	if cmd.verbose {
		view.PrintGangsInFull(t, gangs, c.User())
	} else {
		view.PrintGangs(t, gangs, c.User())
	}
	if cmd.filter != (client.GangFilter{}) {
		return
	}
	imageimport.List(ctx, t, c)
	if cmd.verbose {
		view.ShowParkingSummary(ctx, t, c)
	}
}

// sortQueue reorders a list that is in the order client.SortActive into the order client.SortQueue.
func sortQueue(gangs []client.Gang) {
	key := func(g *client.Gang) ganginfo.Cursor {
		return ganginfo.QueueOrder.Cursor(&gang.Record{State: gang.State(g.State)}, g.Position)
	}
	slices.SortStableFunc(gangs, func(a, b client.Gang) int { return key(&a).Compare(key(&b)) })
}

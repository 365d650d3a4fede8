package command

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api"
	"github.com/gangd/gangd/internal/gang"
)

// StatusCommand implements "gangd status".
type StatusCommand struct {
	filter             client.GangFilter
	asJSON, quiet, all bool
}

// Describe returns the command's name and help text.
func (*StatusCommand) Describe() Description {
	return Description{
		Name:      "status",
		Arguments: " [ID]",
		ShowsOnly: true,
		Synopsis:  "List gangs or show the status of one",
		Text: "Lists placed gangs, then pending gangs in queue order, then finished gangs until\n" +
			"they are deleted or expire. An array takes one line, except with -array, -quiet or\n" +
			"-json. A gang that changes state or position can move between pages, except with -sort\n" +
			"newest or -sort oldest.\n\n" +
			"Given an ID, shows that gang or array in detail, with its placement, start phases and\n" +
			"last 8 attempts. See \"gangd help ids\" for the forms of ID.\n\n" +
			"Without filters, also lists the image imports that submissions are waiting for.\n" +
			"Operators and viewers also see the models that lanes have parked in host RAM.",
	}
}

// Flags declares the command's options.
func (cmd *StatusCommand) Flags(t *terminal, flags *flag.FlagSet) {
	t.filterFlags(flags, &cmd.filter)
	flags.BoolVar(&cmd.asJSON, "json", false, "Print the API response as JSON.")
	flags.BoolVar(&cmd.quiet, "quiet", false, "List only IDs.")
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
func (cmd *StatusCommand) Run(ctx context.Context, t *terminal, c *client.Client, args []string) int {
	var err error
	if len(args) == 0 {
		err = t.listGangs(ctx, c, cmd.filter, cmd)
	} else if err = t.showGang(ctx, c, args[0], cmd.asJSON); (errors.Is(err, errNoMatch) || isNotFound(err)) && !cmd.asJSON {
		t.listImports(ctx, c)
	}
	if err != nil {
		return t.failQuery(ctx, err)
	}
	return exitOK
}

// failQuery is fail for commands whose flags the agent validates.
func (t *terminal) failQuery(ctx context.Context, err error) int {
	if client.ErrorCode(err) == client.CodeInvalidParameter {
		return t.misuse("%v", err)
	}
	return t.fail(ctx, err)
}

// maxListPages bounds how far status searches the archive to fill one page.
const maxListPages = 50

// listPages follows short pages, up to a number of requests, until it has filter.Limit gangs.
func listPages(ctx context.Context, c *client.Client, filter client.GangFilter, requests int) (client.Gangs, error) {
	limit, whole := cmp.Or(filter.Limit, api.DefaultListLimit), filter.Cursor == ""
	list, err := c.Gangs(ctx, filter)
	for ; err == nil && list.Next != "" && len(list.Gangs) < limit && requests > 1; requests-- {
		var page client.Gangs
		filter.Cursor, filter.Limit = list.Next, limit-len(list.Gangs)
		page, err = c.Gangs(ctx, filter)
		list.Gangs, list.Next, list.Incomplete = append(list.Gangs, page.Gangs...), page.Next, cmp.Or(list.Incomplete, page.Incomplete)
		list.Total, list.TotalIsMinimum = max(list.Total, len(list.Gangs)), !whole || list.Next != "" || list.Incomplete != ""
	}
	return list, err
}

func (t *terminal) fetchGangs(ctx context.Context, c *client.Client, filter client.GangFilter, cmd *StatusCommand) (list client.Gangs, err error) {
	queueOrder := filter.Sort == "" && filter.Cursor == "" && !cmd.asJSON
	if queueOrder && !cmd.all { // in queue order, gangs would move between the pages of -all
		filter.Sort = client.SortQueue
	}
	filter.GroupArrays = !cmd.asJSON && !cmd.quiet && filter.Array == ""
	if cmd.all {
		list.Gangs, err = t.collectGangs(ctx, c, filter)
		list.Total = len(list.Gangs)
	} else {
		list, err = listPages(ctx, c, filter, maxListPages)
	}
	if queueOrder {
		sortQueue(list.Gangs)
	}
	if list.Incomplete != "" {
		t.warnIncomplete(list.Incomplete)
	}
	return list, err
}

func (t *terminal) warnIncomplete(why client.Incomplete) {
	fmt.Fprintf(t.err, "Warning: older finished gangs may be missing, because %v\n", why)
}

func (t *terminal) listGangs(ctx context.Context, c *client.Client, filter client.GangFilter, cmd *StatusCommand) error {
	list, err := t.fetchGangs(ctx, c, filter, cmd)
	switch {
	case err != nil:
		return err
	case cmd.asJSON:
		t.printJSON(list)
		return nil
	case cmd.quiet:
		for _, g := range list.Gangs {
			fmt.Fprintln(t.out, g.ID)
		}
	default:
		t.printGangs(list.Gangs, c.User())
		if filter == (client.GangFilter{}) {
			t.listImports(ctx, c)
			t.showParkingSummary(ctx, c)
		}
	}
	total := fmt.Sprintf(" of %d", list.Total)
	if list.TotalIsMinimum && list.Total > len(list.Gangs) {
		total = fmt.Sprintf(" of at least %d", list.Total)
	} else if list.TotalIsMinimum {
		total = ""
	}
	if list.Next != "" {
		fmt.Fprintf(t.err, "\nShowing %d%s gangs. Use -all, or -cursor %s for the next page.\n", len(list.Gangs), total, list.Next)
	} else if list.Total > len(list.Gangs) {
		fmt.Fprintf(t.err, "\nShowing %d%s gangs.\n", len(list.Gangs), total)
	}
	return nil
}

// printGangs prints a table. It names the submitters, unless user has submitted all gangs with one token.
func (t *terminal) printGangs(gangs []client.Gang, user string) {
	if len(gangs) == 0 {
		fmt.Fprintln(t.out, "No gangs")
		return
	}
	shared := slices.ContainsFunc(gangs, func(g client.Gang) bool { return g.User != user || g.Submitter != gangs[0].Submitter })
	rows := [][]string{{"ID", "Tier", "Tenant", "GPUs", "State", "Step", "Util", "Age", "Submitter", "Reason"}}
	for _, g := range gangs {
		submitter := ""
		if shared {
			submitter = submitterText(g)
		}
		id, state, step, used, why := g.ID, stateText(g), stepText(g.Progress), utilizationCell(g), cmp.Or(g.IdleWarning, whyText(g))
		if g.Array != nil && len(g.ArrayCounts) > 0 {
			id, step, used = g.Array.ID, "", ""
			state, why = arrayLine(g)
		}
		rows = append(rows, []string{id, g.Tier, g.Tenant, fmt.Sprint(g.Size()), state, step, used, duration(t.now().Sub(millis(g.Accepted))), submitter, why})
	}
	fmt.Fprintln(t.out, t.fit(table(rows)))
}

// arrayLine describes an array that is listed as its first element.
func arrayLine(g client.Gang) (state, why string) {
	var elements []gang.Status
	for state := range g.ArrayCounts {
		elements = append(elements, gang.Status{Record: gang.Record{State: gang.State(state)}})
	}
	state = string(gang.ArrayState(elements))
	why = fmt.Sprintf("array of %d: %s", g.Array.Size, countsText(client.Array{Counts: g.ArrayCounts}))
	if state == string(client.Queued) && !g.State.Terminal() {
		if state = stateText(g); g.Reason != "" {
			why += "; " + g.Reason
		}
	}
	return state, why
}

// sortQueue changes a list from client.SortActive to client.SortQueue.
func sortQueue(gangs []client.Gang) {
	key := func(g *client.Gang) gang.Cursor {
		return gang.QueueOrder.Cursor(&gang.Record{State: gang.State(g.State)}, g.Position)
	}
	slices.SortStableFunc(gangs, func(a, b client.Gang) int { return key(&a).Compare(key(&b)) })
}

package command

import (
	"context"
	"fmt"
	"slices"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

func statusCommand(t *terminal) *command {
	flags := newFlags("status")
	connect := t.addressFlag(flags)
	filter := t.filterFlags(flags)
	var o listOptions
	flags.BoolVar(&o.asJSON, "json", false, "Print the API response as JSON.")
	flags.BoolVar(&o.quiet, "quiet", false, "List only IDs.")
	flags.BoolVar(&o.all, "all", false, "List every page.")
	flags.IntVar(&filter.Limit, "limit", 0, "List `N` gangs per page, up to 10000. Default: 1000.")
	flags.StringVar(&filter.Cursor, "cursor", "", "Continue at the `CURSOR` that the previous page printed.")
	flags.StringVar(&filter.Sort, "sort", "", "List in this `ORDER`: queue, active, newest or oldest.")
	return &command{
		name: "status", arguments: " [ID]", flags: flags,
		synopsis: "List gangs or show the status of one",
		text: "Lists placed gangs, then pending gangs in queue order, then finished gangs. Given an\n" +
			"ID, shows that gang in detail. ID may be a prefix that matches one gang, or one\n" +
			"active gang.",
		action: func(ctx context.Context, args []string) int {
			switch {
			case len(args) > 1:
				return t.misuse("status takes one ID")
			case len(args) == 1 && (*filter != client.GangFilter{} || o.all || o.quiet):
				return t.misuse("an ID cannot be combined with list options")
			case o.quiet && o.asJSON:
				return t.misuse("-quiet cannot be combined with -json")
			}
			c, err := connect()
			if err != nil {
				return t.misuse("%v", err)
			}
			if len(args) == 0 {
				err = t.listGangs(ctx, c, *filter, o)
			} else {
				err = t.showGang(ctx, c, args[0], o.asJSON)
			}
			if err != nil {
				return t.failQuery(ctx, err)
			}
			return exitOK
		},
	}
}

// failQuery is fail for commands whose flags the agent validates.
func (t *terminal) failQuery(ctx context.Context, err error) int {
	if client.ErrorCode(err) == client.CodeInvalidParameter {
		return t.misuse("%v", err)
	}
	return t.fail(ctx, err)
}

type listOptions struct{ asJSON, quiet, all bool }

func (o listOptions) fetch(ctx context.Context, c *client.Client, filter client.GangFilter) (list client.Gangs, err error) {
	// Earlier agents reject the sort parameter, so a complete list is sorted here.
	queueOrder := filter.Sort == "" && filter.Cursor == "" && !o.asJSON
	if o.all {
		list.Gangs, err = collectGangs(ctx, c, filter)
		list.Total = len(list.Gangs)
	} else {
		list, err = c.Gangs(ctx, filter)
	}
	if queueOrder && list.Next != "" {
		filter.Sort = client.SortQueue
		return c.Gangs(ctx, filter)
	}
	if queueOrder {
		sortQueue(list.Gangs)
	}
	return list, err
}

func (t *terminal) listGangs(ctx context.Context, c *client.Client, filter client.GangFilter, o listOptions) error {
	list, err := o.fetch(ctx, c, filter)
	switch {
	case err != nil:
		return err
	case o.asJSON:
		t.printJSON(list)
		return nil
	case o.quiet:
		for _, g := range list.Gangs {
			fmt.Fprintln(t.out, g.ID)
		}
	default:
		t.printGangs(list.Gangs)
	}
	if list.Next != "" {
		fmt.Fprintf(t.err, "\nShowing %d of %d gangs. Use -all, or -cursor %s for the next page.\n", len(list.Gangs), list.Total, list.Next)
	} else if list.Total > len(list.Gangs) {
		fmt.Fprintf(t.err, "\nShowing %d of %d gangs.\n", len(list.Gangs), list.Total)
	}
	return nil
}

func (t *terminal) printGangs(gangs []client.Gang) {
	if len(gangs) == 0 {
		fmt.Fprintln(t.out, "No gangs")
		return
	}
	rows := [][]string{{"ID", "Tier", "Tenant", "GPUs", "State", "Step", "Age", "Reason"}}
	for _, g := range gangs {
		rows = append(rows, []string{
			g.ID, g.Tier, g.Tenant, fmt.Sprint(g.Size()), stateText(g), stepText(g.Progress),
			duration(t.now().Sub(millis(g.Accepted))), whyText(g),
		})
	}
	fmt.Fprintln(t.out, t.fit(table(rows)))
}

// sortQueue changes a list from client.SortActive to client.SortQueue.
func sortQueue(gangs []client.Gang) {
	key := func(g *client.Gang) gang.Cursor {
		return gang.QueueOrder.Cursor(&gang.Record{State: gang.State(g.State)}, g.Position)
	}
	slices.SortStableFunc(gangs, func(a, b client.Gang) int { return key(&a).Compare(key(&b)) })
}

package command

import (
	"context"
	"errors"
	"fmt"

	"github.com/gangd/gangd/gangd/client"
)

func quarantineCommand(t *terminal) *command {
	flags := newFlags("quarantine")
	start := flags.String("start", "", "Quarantine the GPU with this `UUID`. A gang that is using it continues.")
	reason := flags.String("reason", "", "Record this `TEXT` with -start.")
	end := flags.String("end", "", "Release the `GPU` with this UUID or UUID prefix.")
	asJSON := flags.Bool("json", false, "Print the API response as JSON.")
	return &command{
		name: "quarantine", flags: flags,
		synopsis: "List, quarantine or release GPUs",
		text: "Lists the GPUs that are excluded from scheduling. A GPU that produced incorrect\n" +
			"results returns after an hour, unless a health check or another tenant's gang\n" +
			"confirms the fault. A GPU with unkillable processes is released when they exit.\n" +
			"A quarantine from -start lasts until -end.",
		check: func(args []string) error {
			if len(args) > 0 {
				return errors.New("quarantine takes no arguments; use -end to release a GPU")
			}
			if *start != "" && *end != "" || *start == "" && *reason != "" {
				return errors.New("use either -start, with an optional -reason, or -end")
			}
			return nil
		},
		action: t.withClient(flags, func(ctx context.Context, c *client.Client, _ []string) int {
			var err error
			var q client.Quarantine
			switch {
			case *start != "":
				q, err = c.QuarantineGPU(ctx, *start, *reason)
			case *end != "":
				q, err = c.ReleaseGPU(ctx, *end)
			default:
				q, err = c.Quarantine(ctx)
			}
			if err != nil {
				return t.fail(ctx, err)
			}
			if *asJSON {
				return t.printJSON(q)
			}
			t.showQuarantine(q)
			return exitOK
		}),
	}
}

func (t *terminal) quarantineExpiry(q client.QuarantineStatus) string {
	if q.Until == 0 {
		return ""
	}
	text := "in " + duration(max(0, millis(q.Until).Sub(t.now())))
	if q.ConfirmedBy != "" {
		text += " (confirmed)"
	}
	return text
}

func (t *terminal) showQuarantine(q client.Quarantine) {
	if len(q.GPUs) == 0 {
		fmt.Fprintln(t.out, "No quarantined GPUs")
		return
	}
	rows := [][]string{{"GPU", "Node", "Index", "Since", "Expires", "Gang", "Reason"}}
	for _, g := range q.GPUs {
		node, index := "(unknown)", ""
		if g.Node != "" {
			node, index = g.Node, fmt.Sprint(g.Index)
		}
		rows = append(rows, []string{g.UUID, node, index, duration(t.now().Sub(millis(g.Since))) + " ago", t.quarantineExpiry(g), g.Gang, g.Why})
	}
	fmt.Fprintln(t.out, t.fit(table(rows)))
}

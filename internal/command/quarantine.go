package command

import (
	"context"
	"fmt"

	"github.com/gangd/gangd/gangd/client"
)

func quarantineCommand(t *terminal) *command {
	flags := newFlags("quarantine")
	connect := t.addressFlag(flags)
	end := flags.String("end", "", "Let gangs have the `GPU` again that has this UUID, or one that begins so.")
	asJSON := flags.Bool("json", false, "Print what the API answers.")
	return &command{
		name: "quarantine", flags: flags,
		synopsis: "Show GPUs that nobody is to have, and end that",
		text: "Lists the GPUs that gangd has taken out of use: those that computed wrongly, until\n" +
			"an operator has looked at them and says -end, and those with processes that cannot\n" +
			"be killed, until they are gone.",
		action: func(ctx context.Context, args []string) int {
			if len(args) > 0 {
				return t.misuse("quarantine takes no arguments: name a GPU with -end")
			}
			c, err := connect()
			if err != nil {
				return t.misuse("%v", err)
			}
			var q client.Quarantine
			if *end != "" {
				q, err = c.ReleaseGPU(ctx, *end)
			} else {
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
		},
	}
}

func (t *terminal) showQuarantine(q client.Quarantine) {
	if len(q.GPUs) == 0 {
		fmt.Fprintln(t.out, "No GPU is in quarantine.")
		return
	}
	rows := [][]string{{"GPU", "Node", "Index", "Since", "Gang", "Why"}}
	for _, g := range q.GPUs {
		node, index := "none has it", ""
		if g.Node != "" {
			node, index = g.Node, fmt.Sprint(g.Index)
		}
		rows = append(rows, []string{g.UUID, node, index, duration(t.now().Sub(millis(g.Since))) + " ago", g.Gang, g.Why})
	}
	fmt.Fprintln(t.out, t.fit(table(rows)))
}

package command

import (
	"context"
	"fmt"

	"github.com/gangd/gangd/gangd/client"
)

func cancelCommand(t *terminal) *command {
	flags := newFlags("cancel")
	connect := t.addressFlag(flags)
	asJSON := flags.Bool("json", false, "Print the API response as JSON.")
	return &command{
		name: "cancel", arguments: " ID", flags: flags,
		synopsis: "Cancel a gang",
		text: "Removes a gang from the queue or stops its processes. Does not wait for the\n" +
			"processes to exit. ID may be a prefix that matches one gang, or one active gang.",
		action: func(ctx context.Context, args []string) int {
			if len(args) != 1 {
				return t.misuse("cancel takes one ID")
			}
			c, err := connect()
			if err != nil {
				return t.misuse("%v", err)
			}
			g, err := cancel(ctx, c, args[0])
			if err != nil {
				return t.fail(ctx, err)
			}
			if *asJSON {
				return t.printJSON(g)
			}
			if g.State == client.Cancelled {
				fmt.Fprintf(t.out, "%s is cancelled\n", g.ID)
			} else {
				fmt.Fprintf(t.out, "%s is stopping; its GPUs will be released when its processes exit\n", g.ID)
			}
			return exitOK
		},
	}
}

func cancel(ctx context.Context, c *client.Client, prefix string) (client.Gang, error) {
	id, err := resolve(ctx, c, prefix)
	if err != nil {
		return client.Gang{}, err
	}
	return c.Cancel(ctx, id)
}

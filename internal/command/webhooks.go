package command

import (
	"context"
	"flag"
	"fmt"
	"strconv"
	"strings"

	"github.com/gangd/gangd/gangd/client"
)

// WebhooksCommand implements "gangd webhooks".
type WebhooksCommand struct {
	events, tenant string
	asJSON         bool
}

// Describe returns the command's name and help text.
func (*WebhooksCommand) Describe() Description {
	return Description{
		Name:      "webhooks",
		Arguments: " [list | add URL | remove ID | rotate ID | sent | resend ID]",
		Synopsis:  "Manage webhooks",
		Text: "Webhooks announce the end of a tenant's gangs, arrays or videos. For example:\n\n" +
			"  gangd webhooks -events gang.ended,array.ended add https://example.com/gangd\n\n" +
			"Use list to show webhooks, sent to show deliveries, and resend to repeat one.\n" +
			"Events are signed according to the Standard Webhooks specification. The secret\n" +
			"is shown only by add and rotate. After a rotation, the previous secret stays\n" +
			"valid until the next one.",
	}
}

// Flags declares the command's options.
func (cmd *WebhooksCommand) Flags(_ *terminal, flags *flag.FlagSet) {
	flags.StringVar(&cmd.events, "events", "", "For add: comma-separated `EVENTS` to send: gang.ended, array.ended,\nvideo.in_progress, video.completed, video.failed. Default: the last two,\n"+
		"or the first two if the cluster or the token has no video API.")
	flags.StringVar(&cmd.tenant, "tenant", "", "For add: the `NAME` of the tenant whose events are sent. Default: the token's tenant.")
	flags.BoolVar(&cmd.asJSON, "json", false, "Print the API response as JSON.")
}

// Run executes the command, and returns its exit code.
func (cmd *WebhooksCommand) Run(ctx context.Context, t *terminal, c *client.Client, args []string) int {
	verb := strings.Join(args[:min(1, len(args))], "")
	switch {
	case len(args) == 0 || len(args) == 1 && verb == "list":
		return t.listWebhooks(ctx, c, cmd.asJSON)
	case len(args) == 1 && verb == "sent":
		return t.listSent(ctx, c, cmd.asJSON)
	case len(args) == 2 && verb == "add":
		made, err := c.CreateWebhook(ctx, cmd.body(args[1]))
		return t.showWebhook(ctx, made, err, cmd.asJSON)
	case len(args) == 2 && verb == "rotate":
		made, err := c.RotateWebhook(ctx, args[1])
		return t.showWebhook(ctx, made, err, cmd.asJSON)
	case len(args) == 2 && verb == "remove":
		return t.confirm(ctx, c.DeleteWebhook(ctx, args[1]), args[1]+" was removed")
	case len(args) == 2 && verb == "resend":
		return t.confirm(ctx, c.ResendDelivery(ctx, args[1]), args[1]+" is queued for redelivery")
	}
	return t.misuse("expected list, add URL, remove ID, rotate ID, sent or resend ID")
}

func (cmd *WebhooksCommand) body(endpoint string) client.WebhookRequest {
	var events []string
	if cmd.events != "" {
		events = strings.Split(cmd.events, ",")
	}
	return client.WebhookRequest{URL: endpoint, Events: events, Tenant: cmd.tenant}
}

func (t *terminal) showWebhook(ctx context.Context, made client.Webhook, err error, asJSON bool) int {
	if err != nil {
		return t.fail(ctx, err)
	}
	if asJSON {
		return t.printJSON(made)
	}
	fmt.Fprintln(t.out, keyValues([][2]string{
		{"ID", made.ID}, {"Tenant", made.Tenant}, {"URL", made.URL}, {"Events", strings.Join(made.Events, ", ")}, {"Secret", made.Secret},
	}))
	return exitOK
}

func (t *terminal) confirm(ctx context.Context, err error, done string) int {
	if err != nil {
		return t.fail(ctx, err)
	}
	fmt.Fprintln(t.out, done)
	return exitOK
}

func (t *terminal) listWebhooks(ctx context.Context, c *client.Client, asJSON bool) int {
	all, err := c.Webhooks(ctx)
	if err != nil {
		return t.fail(ctx, err)
	}
	if asJSON {
		return t.printJSON(all)
	}
	if len(all.Data) == 0 {
		fmt.Fprintln(t.out, "No webhooks. Create one with \"gangd webhooks add URL\".")
		return exitOK
	}
	rows := [][]string{{"ID", "Tenant", "URL", "Events", "Disabled"}}
	for _, w := range all.Data {
		rows = append(rows, []string{w.ID, w.Tenant, w.URL, strings.Join(w.Events, ","), w.Disabled})
	}
	fmt.Fprintln(t.out, t.fit(table(rows)))
	return exitOK
}

func (t *terminal) listSent(ctx context.Context, c *client.Client, asJSON bool) int {
	all, err := c.Deliveries(ctx)
	if err != nil {
		return t.fail(ctx, err)
	}
	if asJSON {
		return t.printJSON(all)
	}
	if len(all.Data) == 0 {
		fmt.Fprintln(t.out, "No deliveries in the last 24 hours")
		return exitOK
	}
	rows := [][]string{{"ID", "Event", "State", "Attempts", "Response", "Created", "Next", "URL"}}
	for _, d := range all.Data {
		answer, next := d.Error, ""
		if d.Status != 0 {
			answer = strings.TrimSpace(strconv.Itoa(d.Status) + " " + d.Error)
		}
		if d.State == "waiting" && d.NextAt != 0 {
			next = "in " + duration(millis(d.NextAt*1000).Sub(t.now()))
		}
		rows = append(rows, []string{d.ID, d.Type, d.State, strconv.Itoa(d.Attempts), answer, duration(t.now().Sub(millis(d.CreatedAt*1000))) + " ago", next, d.URL})
	}
	fmt.Fprintln(t.out, table(rows)) // not cut to the terminal's width, which would hide the URLs
	return exitOK
}

package tenants

import (
	"context"
	"flag"
	"fmt"
	"strconv"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/terminal"
)

// WebhooksCommand implements "gangd webhooks".
type WebhooksCommand struct {
	events, tenant string
	asJSON         bool
}

// Describe returns the command's name and help text.
func (*WebhooksCommand) Describe() cmdline.Description {
	return cmdline.Description{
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
func (cmd *WebhooksCommand) Flags(_ *terminal.Terminal, flags *flag.FlagSet) {
	flags.StringVar(&cmd.events, "events", "", "For add: comma-separated `EVENTS` to send: gang.ended, array.ended,\nvideo.in_progress, video.completed, video.failed. Default: the last two,\n"+
		"or the first two if the cluster or the token has no video API.")
	flags.StringVar(&cmd.tenant, "tenant", "", "For add: the `NAME` of the tenant whose events are sent. Default: the token's tenant.")
	flags.BoolVar(&cmd.asJSON, "json", false, "Print the API response as JSON.")
}

// Run executes the command, and returns its exit code.
func (cmd *WebhooksCommand) Run(ctx context.Context, t *terminal.Terminal, c *client.Client, args []string) int {
	verb := strings.Join(args[:min(1, len(args))], "")
	switch {
	case len(args) == 0 || len(args) == 1 && verb == "list":
		return listWebhooks(ctx, t, c, cmd.asJSON)
	case len(args) == 1 && verb == "sent":
		return listDeliveries(ctx, t, c, cmd.asJSON)
	case len(args) == 2 && verb == "add":
		webhook, err := c.CreateWebhook(ctx, cmd.request(args[1]))
		return showWebhook(ctx, t, webhook, err, cmd.asJSON)
	case len(args) == 2 && verb == "rotate":
		webhook, err := c.RotateWebhook(ctx, args[1])
		return showWebhook(ctx, t, webhook, err, cmd.asJSON)
	case len(args) == 2 && verb == "remove":
		err := c.DeleteWebhook(ctx, args[1])
		return printConfirmation(ctx, t, err, args[1]+" was removed")
	case len(args) == 2 && verb == "resend":
		err := c.ResendDelivery(ctx, args[1])
		return printConfirmation(ctx, t, err, args[1]+" is queued for redelivery")
	}
	return cmdline.UsageError(t, "expected list, add URL, remove ID, rotate ID, sent or resend ID")
}

func (cmd *WebhooksCommand) request(endpoint string) client.WebhookRequest {
	var events []string
	if cmd.events != "" {
		events = strings.Split(cmd.events, ",")
	}
	return client.WebhookRequest{URL: endpoint, Events: events, Tenant: cmd.tenant}
}

func showWebhook(ctx context.Context, t *terminal.Terminal, webhook client.Webhook, err error, asJSON bool) int {
	if err != nil {
		return cmdline.Fail(ctx, t, err)
	}
	if asJSON {
		return t.PrintJSON(webhook)
	}
	fmt.Fprintln(t.Out, display.KeyValues([][2]string{
		{"ID", webhook.ID}, {"Tenant", webhook.Tenant}, {"URL", webhook.URL}, {"Events", strings.Join(webhook.Events, ", ")}, {"Secret", webhook.Secret},
	}))
	return exit.OK
}

// printConfirmation prints message, or err if that is not nil, and returns the exit code.
func printConfirmation(ctx context.Context, t *terminal.Terminal, err error, message string) int {
	if err != nil {
		return cmdline.Fail(ctx, t, err)
	}
	fmt.Fprintln(t.Out, message)
	return exit.OK
}

func listWebhooks(ctx context.Context, t *terminal.Terminal, c *client.Client, asJSON bool) int {
	all, err := c.Webhooks(ctx)
	if err != nil {
		return cmdline.Fail(ctx, t, err)
	}
	if asJSON {
		return t.PrintJSON(all)
	}
	if len(all.Data) == 0 {
		fmt.Fprintln(t.Out, "No webhooks. Create one with \"gangd webhooks add URL\".")
		return exit.OK
	}
	rows := [][]string{{"ID", "Tenant", "URL", "Events", "Disabled"}}
	for _, w := range all.Data {
		rows = append(rows, []string{w.ID, w.Tenant, w.URL, strings.Join(w.Events, ","), w.Disabled})
	}
	fmt.Fprintln(t.Out, t.Fit(display.Table(rows)))
	return exit.OK
}

func listDeliveries(ctx context.Context, t *terminal.Terminal, c *client.Client, asJSON bool) int {
	all, err := c.Deliveries(ctx)
	if err != nil {
		return cmdline.Fail(ctx, t, err)
	}
	if asJSON {
		return t.PrintJSON(all)
	}
	if len(all.Data) == 0 {
		fmt.Fprintln(t.Out, "No deliveries in the last 24 hours")
		return exit.OK
	}
	rows := [][]string{{"ID", "Event", "State", "Attempts", "Response", "Created", "Next", "URL"}}
	for _, d := range all.Data {
		response := d.Error
		next := ""
		if d.Status != 0 {
			response = strings.TrimSpace(strconv.Itoa(d.Status) + " " + d.Error)
		}
		if d.State == "waiting" && d.NextAt != 0 {
			next = "in " + display.Duration(display.UnixMilli(d.NextAt*1000).Sub(t.Now()))
		}
		rows = append(rows, []string{d.ID, d.Type, d.State, strconv.Itoa(d.Attempts), response, display.Duration(t.Now().Sub(display.UnixMilli(d.CreatedAt*1000))) + " ago", next, d.URL})
	}
	fmt.Fprintln(t.Out, display.Table(rows)) // truncating to the terminal's width would hide the URLs
	return exit.OK
}

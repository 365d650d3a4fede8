package client

import (
	"context"
	"net/http"
	"net/url"
)

// Webhook is an endpoint that receives video events.
type Webhook struct {
	ID       string   `json:"id"`
	Object   string   `json:"object"`
	Tenant   string   `json:"tenant"`
	URL      string   `json:"url"`
	Events   []string `json:"events"`
	Created  int64    `json:"created_at" jsonschema:"Unix seconds"`
	Disabled string   `json:"disabled,omitempty" jsonschema:"Why the webhook is disabled"`
	Secret   string   `json:"secret,omitempty" jsonschema:"Signing secret; returned only on creation and rotation"`
}

// WebhookList is a list of webhooks.
type WebhookList struct {
	Object string    `json:"object"`
	Data   []Webhook `json:"data"`
}

// WebhookRequest is a webhook to create.
type WebhookRequest struct {
	URL    string   `json:"url"`
	Events []string `json:"events,omitempty" jsonschema:"Any of video.in_progress, video.completed and video.failed. Default: the last two"`
	Tenant string   `json:"tenant,omitempty" jsonschema:"Default: the token's tenant; operators may name any tenant"`
}

// Delivery is one event for one webhook.
type Delivery struct {
	ID        string `json:"id"`
	Event     string `json:"event" jsonschema:"Value of the webhook-id header; the same for every attempt"`
	Type      string `json:"type"`
	Video     string `json:"video"`
	Webhook   string `json:"webhook"`
	URL       string `json:"url,omitempty" jsonschema:"Where the event is sent, without the query"`
	State     string `json:"state" jsonschema:"waiting, delivered or given_up"`
	Attempts  int    `json:"attempts"`
	Status    int    `json:"status,omitempty" jsonschema:"HTTP status of the last attempt"`
	Error     string `json:"error,omitempty"`
	CreatedAt int64  `json:"created_at" jsonschema:"Unix seconds"`
	NextAt    int64  `json:"next_attempt_at,omitempty" jsonschema:"Unix seconds"`
}

// DeliveryList is a list of deliveries.
type DeliveryList struct {
	Object string     `json:"object"`
	Data   []Delivery `json:"data"`
}

// Webhooks lists the webhooks.
func (c *Client) Webhooks(ctx context.Context) (WebhookList, error) {
	return call[WebhookList](ctx, c, http.MethodGet, "/v1/webhooks", nil)
}

// CreateWebhook registers a webhook, and returns it with its secret.
func (c *Client) CreateWebhook(ctx context.Context, req WebhookRequest) (Webhook, error) {
	return call[Webhook](ctx, c, http.MethodPost, "/v1/webhooks", req)
}

// RotateWebhook issues a new secret. Events are also signed with the previous
// secret until the next rotation.
func (c *Client) RotateWebhook(ctx context.Context, id string) (Webhook, error) {
	return call[Webhook](ctx, c, http.MethodPost, "/v1/webhooks/"+url.PathEscape(id)+"/rotate", nil)
}

// DeleteWebhook deletes a webhook and its pending deliveries.
func (c *Client) DeleteWebhook(ctx context.Context, id string) error {
	_, err := call[struct{}](ctx, c, http.MethodDelete, "/v1/webhooks/"+url.PathEscape(id), nil)
	return err
}

// Deliveries lists pending and recent deliveries.
func (c *Client) Deliveries(ctx context.Context) (DeliveryList, error) {
	return call[DeliveryList](ctx, c, http.MethodGet, "/v1/webhooks/deliveries", nil)
}

// ResendDelivery queues a delivery again.
func (c *Client) ResendDelivery(ctx context.Context, id string) error {
	_, err := call[struct{}](ctx, c, http.MethodPost, "/v1/webhooks/deliveries/"+url.PathEscape(id)+"/resend", nil)
	return err
}

// WebhookSecret signs the events that are sent to VideoRequest.WebhookURL.
type WebhookSecret struct {
	Object string `json:"object"`
	Tenant string `json:"tenant"`
	Secret string `json:"secret"`
}

// WebhookSecret returns a tenant's secret. An empty tenant means the token's own.
func (c *Client) WebhookSecret(ctx context.Context, tenant string) (WebhookSecret, error) {
	return call[WebhookSecret](ctx, c, http.MethodGet, withQuery("/v1/webhooks/secret", tenantQuery(tenant)), nil)
}

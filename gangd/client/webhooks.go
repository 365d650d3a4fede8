package client

import (
	"context"
	"net/http"
	"net/url"
)

// Webhook is an endpoint that receives the events of gangs or videos.
type Webhook struct {
	ID       string   `json:"id" jsonschema:"Webhook ID"`
	Object   string   `json:"object" jsonschema:"Always webhook"`
	Tenant   string   `json:"tenant" jsonschema:"Tenant name"`
	URL      string   `json:"url" jsonschema:"Where events are sent"`
	Events   []string `json:"events" jsonschema:"Event types that it receives"`
	Created  int64    `json:"created_at" jsonschema:"Unix seconds"`
	Disabled string   `json:"disabled,omitempty" jsonschema:"Why the webhook is disabled"`
	Secret   string   `json:"secret,omitempty" jsonschema:"Signing secret; returned only on creation and rotation"`
}

// WebhookList is a list of webhooks.
type WebhookList struct {
	Object string    `json:"object" jsonschema:"Always list"`
	Data   []Webhook `json:"data" jsonschema:"The webhooks"`
}

// WebhookRequest is a webhook to create.
type WebhookRequest struct {
	URL    string   `json:"url" jsonschema:"Where to send events. Must be public HTTPS unless the operator allows other URLs"`
	Events []string `json:"events,omitempty" jsonschema:"Any of gang.ended, array.ended, video.in_progress, video.completed and video.failed. Default: the last two, or the first two if the cluster or the token has no video API"`
	Tenant string   `json:"tenant,omitempty" jsonschema:"Default: the token's tenant; operators may name any tenant"`
}

// Delivery is one event for one webhook.
type Delivery struct {
	ID        string `json:"id" jsonschema:"Delivery ID"`
	Event     string `json:"event" jsonschema:"Value of the webhook-id header; the same for every attempt"`
	Type      string `json:"type" jsonschema:"Event type"`
	Video     string `json:"video" jsonschema:"Video ID; empty for the event of a gang or an array"`
	Gang      string `json:"gang,omitempty" jsonschema:"ID of the gang or array that has ended"`
	Webhook   string `json:"webhook" jsonschema:"Webhook ID"`
	URL       string `json:"url,omitempty" jsonschema:"Where the event is sent, without the query"`
	State     string `json:"state" jsonschema:"waiting, delivered or given_up"`
	Attempts  int    `json:"attempts" jsonschema:"Number of attempts so far"`
	Status    int    `json:"status,omitempty" jsonschema:"HTTP status of the last attempt"`
	Error     string `json:"error,omitempty" jsonschema:"Why the last attempt failed"`
	CreatedAt int64  `json:"created_at" jsonschema:"Unix seconds"`
	NextAt    int64  `json:"next_attempt_at,omitempty" jsonschema:"Unix seconds"`
}

// DeliveryList is a list of deliveries.
type DeliveryList struct {
	Object string     `json:"object" jsonschema:"Always list"`
	Data   []Delivery `json:"data" jsonschema:"The deliveries"`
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
	Object string `json:"object" jsonschema:"Always webhook.secret"`
	Tenant string `json:"tenant" jsonschema:"Tenant name"`
	Secret string `json:"secret" jsonschema:"Signing secret"`
}

// WebhookSecret returns a tenant's secret. An empty tenant means the token's own.
func (c *Client) WebhookSecret(ctx context.Context, tenant string) (WebhookSecret, error) {
	return call[WebhookSecret](ctx, c, http.MethodGet, withQuery("/v1/webhooks/secret", tenantQuery(tenant)), nil)
}

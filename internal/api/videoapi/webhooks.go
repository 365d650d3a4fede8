package videoapi

import (
	"context"
	"crypto/rand"
	"encoding/base32"
	"net/http"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/video"
)

// Webhooks manages the endpoints that receive tenants' video and gang events.
type Webhooks interface {
	// CheckURL returns an error if webhooks may not be sent to the URL.
	CheckURL(url string) error
	// NewSecret returns a new signing secret.
	NewSecret() string
	Register(ctx context.Context, e video.Endpoint) error
	Unregister(ctx context.Context, id string) error
	Endpoint(ctx context.Context, id string) (video.Endpoint, error)
	// Webhooks lists a tenant's endpoints and deliveries. An empty tenant selects all tenants.
	Webhooks(ctx context.Context, tenant string) (video.WebhookList, error)
	EndpointOfDelivery(ctx context.Context, id string) (video.Endpoint, error)
	// Resend returns an error that wraps video.ErrEnded if the endpoint is disabled.
	Resend(ctx context.Context, id string) error
}

// WebhookAPI holds the handlers that manage webhooks.
type WebhookAPI struct {
	webhooks  Webhooks
	hasVideos bool
}

// NewWebhookAPI returns the API. Without videos, it accepts only the events of gangs.
func NewWebhookAPI(webhooks Webhooks, hasVideos bool) *WebhookAPI {
	return &WebhookAPI{webhooks: webhooks, hasVideos: hasVideos}
}

// Resent is the response to a request to resend a delivery.
type Resent struct {
	ID     string `json:"id" jsonschema:"Delivery ID"`
	Object string `json:"object" jsonschema:"Always webhook.delivery"`
	Resent bool   `json:"resent" jsonschema:"Always true"`
}

func webhookView(e *video.Endpoint) client.Webhook {
	return client.Webhook{ID: e.ID, Object: "webhook", Tenant: e.Tenant, URL: e.URL, Events: e.SubscribedEvents(), Created: e.Created / 1000, Disabled: e.Disabled}
}

func (s *WebhookAPI) listWebhooks(w http.ResponseWriter, r *http.Request) error {
	list, err := s.webhooks.Webhooks(r.Context(), rest.InfoOf(r).Caller.Tenant)
	if err != nil {
		return err
	}
	out := client.WebhookList{Object: "list", Data: []client.Webhook{}}
	for i := range list.Endpoints {
		if e := &list.Endpoints[i]; mayManage(rest.InfoOf(r).Caller, e) {
			out.Data = append(out.Data, webhookView(e))
		}
	}
	rest.WriteJSON(w, http.StatusOK, out)
	return nil
}

func (s *WebhookAPI) addWebhook(w http.ResponseWriter, r *http.Request) error {
	var body client.WebhookRequest
	if err := rest.ReadJSON(r, &body, `{"url": "https://..", "events": ["video.completed"]}`); err != nil {
		return err
	}
	if err := s.webhooks.CheckURL(body.URL); err != nil {
		return rest.Invalid("url", "%v", err)
	}
	events, err := s.selectEvents(rest.InfoOf(r).Caller, body.Events)
	if err != nil {
		return err
	}
	tenant, err := tenantOf(r, body.Tenant)
	if err != nil {
		return videoProblem(err)
	}
	e := video.Endpoint{ID: newWebhookID(), Tenant: tenant, URL: body.URL, Events: events, Secrets: []string{s.webhooks.NewSecret()}, Created: time.Now().UnixMilli()}
	return s.putWebhook(w, r, e)
}

func (s *WebhookAPI) putWebhook(w http.ResponseWriter, r *http.Request, e video.Endpoint) error {
	if err := s.webhooks.Register(r.Context(), e); err != nil {
		return videoProblem(err)
	}
	rest.InfoOf(r).ChangedIDs = append(rest.InfoOf(r).ChangedIDs, e.ID)
	out := webhookView(&e)
	out.Secret = e.Secrets[0]
	w.Header().Set("Cache-Control", "no-store")
	rest.WriteJSON(w, http.StatusOK, out)
	return nil
}

func newWebhookID() string {
	var random [10]byte
	_, _ = rand.Read(random[:]) // never fails
	return "wh_" + strings.ToLower(base32.HexEncoding.EncodeToString(random[:]))
}

// requestedWebhook returns the endpoint named in the path. If the caller may not manage it, it is reported as not found.
func (s *WebhookAPI) requestedWebhook(r *http.Request) (video.Endpoint, error) {
	e, err := s.webhooks.Endpoint(r.Context(), r.PathValue("id"))
	if err == nil && !mayManage(rest.InfoOf(r).Caller, &e) {
		err = video.ErrNotFound
	}
	return e, videoProblem(err)
}

func (s *WebhookAPI) removeWebhook(w http.ResponseWriter, r *http.Request) error {
	e, err := s.requestedWebhook(r)
	if err != nil {
		return err
	}
	if err := s.webhooks.Unregister(r.Context(), e.ID); err != nil {
		return videoProblem(err)
	}
	rest.WriteJSON(w, http.StatusOK, Deleted{e.ID, "webhook.deleted", true})
	return nil
}

// rotateWebhook gives an endpoint a new secret. Until the next rotation, events are also signed with the old one, so
// that the receiver misses none.
func (s *WebhookAPI) rotateWebhook(w http.ResponseWriter, r *http.Request) error {
	e, err := s.requestedWebhook(r)
	if err != nil {
		return err
	}
	e.Secrets = append([]string{s.webhooks.NewSecret()}, e.Secrets...)
	e.Disabled = ""
	return s.putWebhook(w, r, e)
}

func (s *WebhookAPI) listDeliveries(w http.ResponseWriter, r *http.Request) error {
	list, err := s.webhooks.Webhooks(r.Context(), rest.InfoOf(r).Caller.Tenant)
	if err != nil {
		return err
	}
	out := client.DeliveryList{Object: "list", Data: []client.Delivery{}}
	caller := rest.InfoOf(r).Caller
	hidden := make(map[string]bool)
	for i, e := range list.Endpoints {
		hidden[e.ID] = !mayManage(caller, &list.Endpoints[i])
	}
	for _, d := range list.Deliveries {
		if hidden[d.Endpoint] || !caller.Scope.Allows(scopeOf(d.Type)) { // a request's webhook_url is not among the endpoints
			continue
		}
		view := client.Delivery{
			ID: d.ID, Event: d.Event, Type: d.Type, Video: string(d.Video), Gang: string(d.Gang), Webhook: d.Endpoint, URL: d.URL,
			State: "waiting", Attempts: d.Attempts, Status: d.Status, Error: d.Error, CreatedAt: d.Created / 1000, NextAt: d.NextAttempt / 1000,
		}
		switch {
		case d.Delivered:
			view.State = "delivered"
		case d.Finished != 0:
			view.State = "given_up"
		}
		out.Data = append(out.Data, view)
	}
	rest.WriteJSON(w, http.StatusOK, out)
	return nil
}

func (s *WebhookAPI) resendDelivery(w http.ResponseWriter, r *http.Request) error {
	id := r.PathValue("id")
	e, err := s.webhooks.EndpointOfDelivery(r.Context(), id)
	if err == nil && !mayManage(rest.InfoOf(r).Caller, &e) {
		err = video.ErrNotFound
	}
	if err == nil {
		err = s.webhooks.Resend(r.Context(), id)
	}
	if err != nil {
		return videoProblem(err)
	}
	rest.WriteJSON(w, http.StatusAccepted, Resent{id, "webhook.delivery", true})
	return nil
}

func (s *API) getWebhookSecret(w http.ResponseWriter, r *http.Request) error {
	tenant, err := tenantOf(r, r.URL.Query().Get("tenant"))
	if err != nil {
		return videoProblem(err)
	}
	secret, err := s.videos.SecretOf(tenant)
	if err != nil {
		return err
	}
	w.Header().Set("Cache-Control", "no-store")
	rest.WriteJSON(w, http.StatusOK, client.WebhookSecret{Object: "webhook.secret", Tenant: tenant, Secret: secret})
	return nil
}

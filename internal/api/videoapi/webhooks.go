package videoapi

import (
	"context"
	"crypto/rand"
	"encoding/base32"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/video"
)

// Webhooks are where tenants are told of their videos.
type Webhooks interface {
	// CheckURL refuses addresses to which nothing would be sent.
	CheckURL(url string) error
	// NewSecret makes one to sign with; SecretOf is that for addresses that requests name.
	NewSecret() string
	SecretOf(tenant string) (string, error)
	Register(ctx context.Context, e video.Endpoint) error
	Unregister(ctx context.Context, id string) error
	Endpoint(ctx context.Context, id string) (video.Endpoint, error)
	// Mail lists endpoints and deliveries, of all tenants where the name is empty.
	Mail(ctx context.Context, tenant string) (video.Mail, error)
	TenantOfDelivery(ctx context.Context, id string) (string, error)
	// The error of Resend wraps video.ErrEnded where the endpoint is disabled.
	Resend(ctx context.Context, id string) error
}

// Resent says that a delivery is on its way again.
type Resent struct {
	ID     string `json:"id" jsonschema:"Delivery ID"`
	Object string `json:"object" jsonschema:"Always webhook.delivery"`
	Resent bool   `json:"resent" jsonschema:"Always true"`
}

func showWebhook(e *video.Endpoint) client.Webhook {
	out := client.Webhook{ID: e.ID, Object: "webhook", Tenant: e.Tenant, URL: e.URL, Events: e.Events, Created: e.Made / 1000, Disabled: e.Disabled}
	if len(out.Events) == 0 {
		out.Events = []string{video.EventCompleted, video.EventFailed}
	}
	return out
}

func (s *API) listWebhooks(w http.ResponseWriter, r *http.Request) error {
	mail, err := s.videos.Mail(r.Context(), rest.VisitOf(r).Who.Tenant)
	if err != nil {
		return err
	}
	out := client.WebhookList{Object: "list", Data: []client.Webhook{}}
	for i := range mail.Endpoints {
		out.Data = append(out.Data, showWebhook(&mail.Endpoints[i]))
	}
	rest.WriteJSON(w, http.StatusOK, out)
	return nil
}

func (s *API) addWebhook(w http.ResponseWriter, r *http.Request) error {
	var body client.WebhookRequest
	if err := rest.ReadJSON(r, &body, `{"url": "https://..", "events": ["video.completed"]}`); err != nil {
		return err
	}
	if err := s.videos.CheckURL(body.URL); err != nil {
		return rest.Invalid("url", "%v", err)
	}
	for _, event := range body.Events {
		if !slices.Contains(video.Events, event) {
			return rest.Invalid("events", "unknown event %.40q: must be one of %s", event, strings.Join(video.Events, ", "))
		}
	}
	tenant, err := tenantOf(r, body.Tenant)
	if err != nil {
		return videoProblem(err)
	}
	slices.Sort(body.Events)
	// Each once: a record without end fits no transaction, and would end the desk of all tenants.
	events := slices.Compact(body.Events)
	e := video.Endpoint{ID: newWebhookID(), Tenant: tenant, URL: body.URL, Events: events, Secrets: []string{s.videos.NewSecret()}, Made: time.Now().UnixMilli()}
	return s.putWebhook(w, r, e)
}

func (s *API) putWebhook(w http.ResponseWriter, r *http.Request, e video.Endpoint) error {
	if err := s.videos.Register(r.Context(), e); err != nil {
		return videoProblem(err)
	}
	rest.VisitOf(r).Touched = append(rest.VisitOf(r).Touched, e.ID)
	out := showWebhook(&e)
	out.Secret = e.Secrets[0]
	w.Header().Set("Cache-Control", "no-store")
	rest.WriteJSON(w, http.StatusOK, out)
	return nil
}

func newWebhookID() string {
	var lot [10]byte
	_, _ = rand.Read(lot[:]) // never fails
	return "wh_" + strings.ToLower(base32.HexEncoding.EncodeToString(lot[:]))
}

// webhook returns the one that the path names, if it is there for the one who asks.
func (s *API) webhook(r *http.Request) (video.Endpoint, error) {
	e, err := s.videos.Endpoint(r.Context(), r.PathValue("id"))
	who := rest.VisitOf(r).Who
	if errors.Is(err, video.ErrNotFound) || err == nil && who.Role == auth.Tenant && who.Tenant != e.Tenant {
		err = video.ErrNotFound
	}
	return e, videoProblem(err)
}

func (s *API) removeWebhook(w http.ResponseWriter, r *http.Request) error {
	e, err := s.webhook(r)
	if err != nil {
		return err
	}
	if err := s.videos.Unregister(r.Context(), e.ID); err != nil {
		return videoProblem(err)
	}
	rest.WriteJSON(w, http.StatusOK, Deleted{e.ID, "webhook.deleted", true})
	return nil
}

// rotateWebhook gives an endpoint a new secret. What is sent is signed with the old one too, until
// the next time, so that no receiver misses anything.
func (s *API) rotateWebhook(w http.ResponseWriter, r *http.Request) error {
	e, err := s.webhook(r)
	if err != nil {
		return err
	}
	e.Secrets = append([]string{s.videos.NewSecret()}, e.Secrets...)
	e.Disabled = ""
	return s.putWebhook(w, r, e)
}

func (s *API) webhookSecret(w http.ResponseWriter, r *http.Request) error {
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

func (s *API) listDeliveries(w http.ResponseWriter, r *http.Request) error {
	mail, err := s.videos.Mail(r.Context(), rest.VisitOf(r).Who.Tenant)
	if err != nil {
		return err
	}
	out := client.DeliveryList{Object: "list", Data: []client.Delivery{}}
	for _, d := range mail.Deliveries {
		shown := client.Delivery{
			ID: d.ID, Event: d.Event, Type: d.Type, Video: string(d.Video), Webhook: d.Endpoint, URL: d.URL, State: "waiting", Attempts: d.Attempts,
			Status: d.Status, Error: d.Error, CreatedAt: d.Made / 1000, NextAt: d.Next / 1000,
		}
		switch {
		case d.Delivered:
			shown.State = "delivered"
		case d.Over != 0:
			shown.State = "given_up"
		}
		out.Data = append(out.Data, shown)
	}
	rest.WriteJSON(w, http.StatusOK, out)
	return nil
}

func (s *API) resendDelivery(w http.ResponseWriter, r *http.Request) error {
	id := r.PathValue("id")
	tenant, err := s.videos.TenantOfDelivery(r.Context(), id)
	who := rest.VisitOf(r).Who
	if errors.Is(err, video.ErrNotFound) || err == nil && who.Role == auth.Tenant && who.Tenant != tenant {
		err = video.ErrNotFound
	}
	if err == nil {
		err = s.videos.Resend(r.Context(), id)
	}
	if err != nil {
		return videoProblem(err)
	}
	rest.WriteJSON(w, http.StatusAccepted, Resent{id, "webhook.delivery", true})
	return nil
}

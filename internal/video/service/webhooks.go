package service

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"fmt"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/video"
	"github.com/gangd/gangd/internal/video/webhook"
)

// RequestSecret returns the secret that signs the events for a tenant's per-request webhook URLs. It is derived from
// the cluster's secret, so it needs no storage, and the tenant can fetch it at any time.
func (s *Service) RequestSecret(key gang.SealKey, tenant string) string {
	mac := hmac.New(sha256.New, []byte(key))
	fmt.Fprintf(mac, "webhooks of %s", tenant)
	return "whsec_" + base64.StdEncoding.EncodeToString(mac.Sum(nil))
}

// SecretOf returns a tenant's RequestSecret.
func (s *Service) SecretOf(tenant string) (string, error) {
	run, err := s.currentRun()
	if err != nil {
		return "", err
	}
	return s.RequestSecret(run.leadership.SealKey(), tenant), nil
}

// Register adds or updates a webhook endpoint.
func (s *Service) Register(ctx context.Context, e video.Endpoint) error {
	_, err := s.call(ctx, func(replyID int) video.Input { return video.Register{Endpoint: e, ReplyID: replyID} })
	return err
}

// Unregister removes a webhook endpoint and its deliveries.
func (s *Service) Unregister(ctx context.Context, id string) error {
	_, err := s.call(ctx, func(replyID int) video.Input { return video.Unregister{ID: id, ReplyID: replyID} })
	return err
}

// Resend schedules another attempt at a delivery.
func (s *Service) Resend(ctx context.Context, id string) error {
	_, err := s.call(ctx, func(replyID int) video.Input { return video.Resend{ID: id, ReplyID: replyID} })
	return err
}

// Webhooks returns a tenant's endpoints, without their secrets, and its deliveries, newest first. An empty tenant
// selects all tenants.
func (s *Service) Webhooks(ctx context.Context, tenant string) (video.WebhookList, error) {
	list, err := read(ctx, s, func(m *video.StateMachine) (video.WebhookList, error) {
		endpoints, deliveries := m.Webhooks(tenant)
		return video.WebhookList{Endpoints: endpoints, Deliveries: deliveries}, nil
	})
	for i := range list.Deliveries {
		list.Deliveries[i].URL = webhook.DisplayURL(list.Deliveries[i].URL)
	}
	return list, err
}

// Endpoint returns an endpoint, including its secrets.
func (s *Service) Endpoint(ctx context.Context, id string) (video.Endpoint, error) {
	return read(ctx, s, func(m *video.StateMachine) (video.Endpoint, error) { return m.Endpoint(id) })
}

// EndpointOfDelivery returns the endpoint to which a delivery is addressed.
func (s *Service) EndpointOfDelivery(ctx context.Context, id string) (video.Endpoint, error) {
	return read(ctx, s, func(m *video.StateMachine) (video.Endpoint, error) { return m.EndpointOfDelivery(id) })
}

package agent

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/store/consul"
	"github.com/gangd/gangd/internal/video"
	"github.com/gangd/gangd/internal/video/service"
	"github.com/gangd/gangd/internal/video/webhook"
)

// webhookService is the service that delivers webhook events, with the rules for their URLs.
type webhookService struct {
	*service.Service
	rules webhook.Rules
}

// CheckURL implements videoapi.Webhooks.
func (w webhookService) CheckURL(url string) error { return webhook.CheckURL(url, w.rules) }

// NewSecret implements videoapi.Webhooks.
func (webhookService) NewSecret() string { return webhook.NewSecret().Reveal() }

// newWebhookService adds the Consul and webhook adapters to a service configuration, and creates the service.
func newWebhookService(cfg *config.Agent, serviceConfig service.Config, endings service.Endings, store *consul.Store) webhookService {
	rules := webhook.Rules{Private: cfg.Webhooks.PrivateAddresses, PlainHTTP: cfg.Webhooks.PlainHTTP}
	serviceConfig.Records = recordsPort{store}
	serviceConfig.Endings = endings
	serviceConfig.Sender = webhookSender{webhook.NewSender(rules, net.DefaultResolver), serviceConfig.Log}
	return webhookService{service.New(serviceConfig), rules}
}

// webhooksOnly returns the service configuration for a cluster without videos.
func webhooksOnly(log hclog.Logger) service.Config {
	return service.Config{WebhooksOnly: true, Settings: service.Settings{Machine: video.Config{NextSend: webhook.Next}}, Log: log}
}

// webhookSender delivers webhook events for the service.
type webhookSender struct {
	sender *webhook.Sender
	log    hclog.Logger
}

// Send delivers one event. The full error goes only to the log, because it may reveal details of the internal network.
func (w webhookSender) Send(ctx context.Context, s video.Send) video.SendResult {
	to := webhook.Endpoint{URL: s.URL}
	for _, text := range s.Secrets {
		secret, err := webhook.ParseSecret(text)
		if err != nil {
			return video.SendResult{Permanent: true, Err: "invalid webhook secret"}
		}
		to.Secrets = append(to.Secrets, secret)
	}
	d := &s.Delivery
	r := w.sender.Send(ctx, to, webhook.Message{ID: d.Event, Created: time.UnixMilli(d.Created), Body: []byte(d.Body)}, time.Now())
	out := video.SendResult{
		Delivered: r.Outcome == webhook.Delivered, Gone: r.Outcome == webhook.Gone, Permanent: r.Outcome == webhook.Refused,
		Busy: errors.Is(r.Err, webhook.ErrBusy), Status: r.Status, RetryAfter: r.RetryAfter,
	}
	if !out.Delivered && !out.Busy {
		w.log.Debug("webhook delivery failed", "delivery", d.ID, "attempt", d.Attempts+1, "status", r.Status, "error", r.Err)
		out.Err = r.Summary()
	}
	return out
}

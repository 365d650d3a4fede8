package agent

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/archive"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/consul"
	"github.com/gangd/gangd/internal/video"
	"github.com/gangd/gangd/internal/video/media"
	"github.com/gangd/gangd/internal/video/moderation"
	"github.com/gangd/gangd/internal/video/service"
	"github.com/gangd/gangd/internal/video/validation"
	"github.com/gangd/gangd/internal/video/webhook"
)

// videoService is the studio with what the API asks of the configuration.
type videoService struct {
	*service.Studio
	currency string
	rules    webhook.Rules
	settings *reloader
	blobs    *blob.Store
}

// Currency implements videoapi.Service.
func (v videoService) Currency() string { return v.currency }

// ImageSize implements videoapi.Service.
func (videoService) ImageSize(content []byte) video.Size { return moderation.UprightSize(content) }

// CheckURL implements videoapi.Webhooks.
func (v videoService) CheckURL(url string) error { return webhook.CheckURL(url, v.rules) }

// NewSecret implements videoapi.Webhooks.
func (v videoService) NewSecret() string { return webhook.NewSecret().Reveal() }

// newVideoService wires the video service to the parts of an agent.
func newVideoService(reloader *reloader, gangs service.Gangs, pinner service.Pinner, nodes validation.Nodes, store *consul.Store, blobs *blob.Store, metrics *service.Metrics, log hclog.Logger) *videoService {
	loaded := reloader.config()
	cfg, settings := loaded.Videos, videoSettings(loaded)
	if err := media.CheckDecoder(); err != nil {
		log.Warn("this agent can validate only GIFs; other videos need a node with ffmpeg", "error", err)
	}
	rules := webhook.Rules{Private: cfg.Webhooks.PrivateAddresses, PlainHTTP: cfg.Webhooks.PlainHTTP}
	archived := &archive.Videos{Store: blobs}
	return &videoService{
		Studio: service.New(service.Config{
			Settings: settings, Records: recordsPort{store}, Gangs: gangs, Pinner: pinner, Nodes: nodes, Inspect: media.Inspect,
			Mailer: mailer{webhook.NewSender(rules, net.DefaultResolver), log}, Archive: archived, Index: archived, Blobs: blobs, Log: log, Metrics: metrics,
		}),
		currency: cfg.Currency, rules: rules, settings: reloader, blobs: blobs,
	}
}

func videoSettings(loaded *loadedConfig) service.Settings {
	cfg := loaded.Videos
	return service.Settings{Catalog: cfg.Catalog, Review: reviewer{loaded.review}, Validation: validationSettings(loaded), Desk: video.Config{
		Limits: cfg.Limits, MaxLive: cfg.MaxLive, MaxEnded: cfg.MaxEnded, Keep: cfg.Keep,
		ModerationWait: cfg.ModerationWait, ChargeCancelled: cfg.ChargeCancelled, NextSend: webhook.Next,
	}}
}

// recordsPort makes Consul what the studio reads its records from.
type recordsPort struct{ store *consul.Store }

// Load implements studio.Records.
func (p recordsPort) Load(ctx context.Context, prefix string) ([]service.KV, error) {
	found, err := p.store.Load(ctx, prefix)
	out := make([]service.KV, len(found))
	for i, kv := range found {
		out[i] = service.KV{Key: kv.Key, Value: kv.Value}
	}
	return out, err
}

// reviewer says what moderation found in the words of the video service.
type reviewer struct{ *moderation.Reviewer }

// NormalizeImage implements service.Reviewer.
func (r reviewer) NormalizeImage(ctx context.Context, content []byte, size video.Size) ([]byte, string, error) {
	content, contentType, err := r.Normalize(ctx, content, size)
	switch {
	case errors.Is(err, moderation.ErrImage):
		err = gang.RefuseField("input_reference", "%v", err)
	case err != nil:
		err = fmt.Errorf("%w: %w", err, gang.ErrNotNow)
	}
	return content, contentType, err
}

// Prompt implements studio.Reviewer.
func (r reviewer) Prompt(ctx context.Context, tenant, text string, content []byte) (video.Verdict, error) {
	var picture *moderation.Picture
	if len(content) > 0 {
		p, err := moderation.ReadImage(ctx, bytes.NewReader(content))
		if err != nil {
			return video.Verdict{}, notModerated(err)
		}
		picture = &p
	}
	found, err := r.ReviewPrompt(ctx, tenant, text, picture)
	if errors.Is(err, moderation.ErrText) {
		return video.Verdict{Flagged: true, Categories: []string{"unreadable"}}, nil // nor will it be tomorrow
	}
	return verdict(&found), notModerated(err)
}

// Frames implements studio.Reviewer.
func (r reviewer) Frames(ctx context.Context, tenant string, frames *moderation.Frames) (video.Verdict, error) {
	found, err := r.ReviewFrames(ctx, tenant, frames)
	return verdict(&found), notModerated(err)
}

func notModerated(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", video.ErrNotModerated, err)
}

func verdict(v *moderation.Verdict) video.Verdict {
	return video.Verdict{Flagged: v.Flagged, Categories: v.Categories, Scores: v.Scores, Policy: v.Policy, Image: len(v.Matches) > 0, Frames: v.Frames}
}

// mailer sends events.
type mailer struct {
	sender *webhook.Sender
	log    hclog.Logger
}

// Send implements studio.Mailer. Why it failed is for the log: it may tell what there is in the house.
func (m mailer) Send(ctx context.Context, s video.Send) video.SendResult {
	to := webhook.Endpoint{URL: s.URL}
	for _, text := range s.Secrets {
		secret, err := webhook.ParseSecret(text)
		if err != nil {
			return video.SendResult{Never: true, Err: "invalid webhook secret"}
		}
		to.Secrets = append(to.Secrets, secret)
	}
	d := &s.Delivery
	r := m.sender.Send(ctx, to, webhook.Message{ID: d.Event, Created: time.UnixMilli(d.Made), Body: []byte(d.Body)}, time.Now())
	out := video.SendResult{
		Delivered: r.Outcome == webhook.Delivered, Gone: r.Outcome == webhook.Gone, Never: r.Outcome == webhook.Refused,
		Busy: errors.Is(r.Err, webhook.ErrBusy), Status: r.Status, RetryAfter: r.RetryAfter,
	}
	if !out.Delivered && !out.Busy {
		m.log.Debug("webhook delivery failed", "delivery", d.ID, "attempt", d.Attempts+1, "status", r.Status, "error", r.Err)
		out.Err = r.Summary()
	}
	return out
}

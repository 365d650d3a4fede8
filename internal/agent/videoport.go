package agent

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/coordinator/leader"
	"github.com/gangd/gangd/internal/fleet/registry"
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

// videoService extends the video service with the configuration values that the API needs.
type videoService struct {
	webhookService
	currency string
	settings *reloader
	blobs    *blob.Store
	weights  leader.Pinner
}

// Limits implements videoapi.Service.
func (v videoService) Limits(tenant string) video.Limits {
	limits := v.settings.config().Videos.Limits
	if own, listed := limits[tenant]; listed {
		return own
	}
	return limits[""]
}

// CheckWeights implements videoapi.Service.
func (v videoService) CheckWeights(ctx context.Context, weights string) error {
	return v.weights.Peek(ctx, &gang.Spec{Model: weights}, "")
}

// Currency implements videoapi.Service.
func (v videoService) Currency() string { return v.currency }

// ImageSize implements videoapi.Service.
func (videoService) ImageSize(content []byte) video.Size { return moderation.UprightSize(content) }

// newVideoService wires the video service to the parts of an agent.
func newVideoService(reloader *reloader, loop *leader.Loop, models *registry.Registry, nodes validation.Nodes, store *consul.Store, blobs *blob.Store, metrics *service.Metrics, log hclog.Logger) *videoService {
	loaded := reloader.config()
	cfg := loaded.Videos
	settings := videoSettings(loaded)
	if err := media.CheckDecoder(); err != nil {
		log.Warn("this agent can validate only GIFs; other videos need a node with ffmpeg", "error", err)
	}
	archived := &archive.Videos{Store: blobs}
	serviceConfig := service.Config{
		Settings: settings, Gangs: loop, Pinner: models, Nodes: nodes, Inspect: media.Inspect,
		Archive: archived, Index: archived, Blobs: blobs, Log: log, Metrics: metrics,
	}
	return &videoService{
		webhookService: newWebhookService(loaded.Agent, serviceConfig, loop, store),
		currency:       cfg.Currency, settings: reloader, blobs: blobs, weights: models,
	}
}

func videoSettings(loaded *loadedConfig) service.Settings {
	cfg := loaded.Videos
	return service.Settings{Catalog: cfg.Catalog, Review: reviewer{loaded.reviewer}, Validation: validationSettings(loaded), Machine: video.Config{
		Limits: cfg.Limits, MaxLive: cfg.MaxLive, MaxEnded: cfg.MaxEnded, Retention: cfg.Keep,
		ModerationWait: cfg.ModerationWait, ChargeCancelled: cfg.ChargeCancelled, NextSend: webhook.Next,
	}}
}

// recordsPort adapts the Consul store to service.Records.
type recordsPort struct{ store *consul.Store }

// Load implements service.Records.
func (p recordsPort) Load(ctx context.Context, prefix string) ([]service.KV, error) {
	found, err := p.store.Load(ctx, prefix)
	out := make([]service.KV, len(found))
	for i, kv := range found {
		out[i] = service.KV{Key: kv.Key, Value: kv.Value}
	}
	return out, err
}

// reviewer adapts the moderation reviewer to service.Reviewer, converting its verdicts and errors.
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

// Prompt implements service.Reviewer.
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
		return video.Verdict{Flagged: true, Categories: []string{"unreadable"}}, nil // a retry could not read the text either
	}
	return videoVerdict(&found), notModerated(err)
}

// Frames implements service.Reviewer.
func (r reviewer) Frames(ctx context.Context, tenant string, frames *moderation.Frames) (video.Verdict, error) {
	found, err := r.ReviewFrames(ctx, tenant, frames)
	return videoVerdict(&found), notModerated(err)
}

func notModerated(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", video.ErrNotModerated, err)
}

func videoVerdict(v *moderation.Verdict) video.Verdict {
	return video.Verdict{Flagged: v.Flagged, Categories: v.Categories, Scores: v.Scores, Policy: v.Policy, Image: v.Image || len(v.Matches) > 0, Frames: v.Frames}
}

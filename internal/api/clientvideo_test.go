package api

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/video"
)

func TestClient_ManagesVideos(t *testing.T) {
	s := newVideoAgent(t)
	c := s.client(t, s.acme)
	ctx := t.Context()
	req := client.VideoRequest{Prompt: "a cat", Seconds: 8, InputReference: client.NewImageReference([]byte(fakePNG))}
	v, err := c.CreateVideo(ctx, req, "order")
	if err != nil || v.Seconds != "8" || v.Status.Terminal() || string(s.fakeVideos.lastRequest.Image) != fakePNG {
		t.Fatalf("CreateVideo: %+v, %v", v, err)
	}
	if again, err := c.CreateVideo(ctx, req, "order"); err != nil || again.ID != v.ID {
		t.Errorf("CreateVideo with the same key: %+v, %v", again, err)
	}
	first, err := c.Videos(ctx, client.VideoFilter{Limit: 1, OldestFirst: true})
	if err != nil || !first.HasMore || *first.LastID != string(s.ourVideo) {
		t.Fatalf("first page: %+v, %v", first, err)
	}
	if next, err := c.Videos(ctx, client.VideoFilter{After: *first.LastID, OldestFirst: true}); err != nil || len(next.Data) != 1 || next.Data[0].ID != v.ID {
		t.Errorf("second page: %+v, %v", next, err)
	}
	if stopping, err := c.CancelVideo(ctx, v.ID); err != nil || stopping.Reason == "" {
		t.Errorf("CancelVideo: %+v, %v", stopping, err)
	}
	if err := c.DeleteVideo(ctx, v.ID); err != nil {
		t.Errorf("DeleteVideo: %v", err)
	}
	if _, err := c.Video(ctx, v.ID); client.ErrorCode(err) != client.CodeNotFound {
		t.Errorf("Video after deletion: %v", err)
	}
	if _, err := c.WaitVideo(ctx, string(s.theirVideo)); client.ErrorCode(err) != client.CodeNotFound {
		t.Errorf("WaitVideo of another tenant: %v", err)
	}
}

func TestClient_WatchesAndDownloadsAVideo(t *testing.T) {
	s := newVideoAgent(t)
	c := s.client(t, s.acme)
	ctx := t.Context()
	var stages []client.VideoStage
	v, err := c.WatchVideo(ctx, string(s.ourVideo), func(v client.Video) {
		stages = append(stages, v.Stage)
		s.setState(t, s.ourVideo, video.Succeeded, func(v *video.View) {
			v.Files.Video.SHA256 = fmt.Sprintf("%x", sha256.Sum256([]byte("a movie")))
		})
	})
	if err != nil || v.Status != client.VideoCompleted || !slices.Equal(stages, []client.VideoStage{client.StageQueued, client.StageSucceeded}) {
		t.Fatalf("WatchVideo: %v, %+v, %v", stages, v, err)
	}
	var file strings.Builder
	if err := c.DownloadVideo(ctx, v.ID, client.VariantVideo, &file); err != nil || file.String() != "a movie" {
		t.Errorf("DownloadVideo: %q, %v", &file, err)
	}
	if err := c.DownloadVideo(ctx, v.ID, client.VariantThumbnail, io.Discard); !errors.Is(err, client.ErrChecksum) {
		t.Errorf("DownloadVideo of a damaged file: %v", err)
	}
	if remix, err := c.RemixVideo(ctx, v.ID, client.RemixRequest{Prompt: "a dog"}, ""); err != nil || *remix.RemixedFrom != v.ID || remix.Prompt != "a dog" {
		t.Errorf("RemixVideo: %+v, %v", remix, err)
	}
}

func TestClient_ReadsModelsAndUsage(t *testing.T) {
	s := newVideoAgent(t)
	c := s.client(t, s.acme)
	ctx := t.Context()
	if list, err := c.Models(ctx); err != nil || len(list.Data) != 1 {
		t.Errorf("Models: %+v, %v", list, err)
	}
	if m, err := c.Model(ctx, "wan"); err != nil || m.ID != "wan-2.2" {
		t.Errorf("Model: %+v, %v", m, err)
	}
	if e, err := c.EstimateVideo(ctx, client.VideoRequest{Prompt: "a cat"}); err != nil || e.GPUs != 8 {
		t.Errorf("EstimateVideo: %+v, %v", e, err)
	}
	if u, err := c.Usage(ctx, ""); err != nil || u.Tenant != "acme" || u.Days[0].Videos != 3 {
		t.Errorf("Usage: %+v, %v", u, err)
	}
	if secret, err := c.WebhookSecret(ctx, ""); err != nil || secret.Secret != "whsec_of_acme" {
		t.Errorf("WebhookSecret: %+v, %v", secret, err)
	}
	if _, err := c.WebhookSecret(ctx, "other"); client.ErrorCode(err) != client.CodeInvalidValue {
		t.Errorf("WebhookSecret of another tenant: %v", err)
	}
}

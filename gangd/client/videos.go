package client

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
)

func videoPath(id string) string { return "/v1/videos/" + url.PathEscape(id) }

// CreateVideo returns once the request is durable. Repeating a request with the
// same idempotency key returns the same video; the key may be empty.
func (c *Client) CreateVideo(ctx context.Context, req VideoRequest, idempotencyKey string) (Video, error) {
	body, err := req.body()
	if err != nil {
		return Video{}, err
	}
	return c.createVideo(ctx, "/v1/videos", body, idempotencyKey)
}

// RemixVideo is like CreateVideo, with the seed, size, image and inputs of a completed video.
func (c *Client) RemixVideo(ctx context.Context, id string, req RemixRequest, idempotencyKey string) (Video, error) {
	return c.createVideo(ctx, videoPath(id)+"/remix", req, idempotencyKey)
}

func (c *Client) createVideo(ctx context.Context, path string, req any, key string) (Video, error) {
	body, err := json.Marshal(req)
	if err != nil {
		return Video{}, fmt.Errorf("encode request for POST %s: %w", path, err)
	}
	return fetch[Video](ctx, c, request{method: http.MethodPost, path: path, contentType: "application/json", body: body, idempotencyKey: key})
}

// Video returns a video's status.
func (c *Client) Video(ctx context.Context, id string) (Video, error) {
	return fetchIdempotent[Video](ctx, c, request{method: http.MethodGet, path: videoPath(id)})
}

// VideoFilter selects a page of videos. Every field is optional.
type VideoFilter struct {
	Tenant      string // only operators can select another tenant
	After       string // the LastID of the previous page
	Limit       int    // 20 by default, at most 100
	OldestFirst bool
	Status      VideoStatus // empty matches any status
}

// Videos returns a page of videos, by default the newest first.
func (c *Client) Videos(ctx context.Context, filter VideoFilter) (VideoList, error) {
	query := tenantQuery(filter.Tenant)
	if filter.After != "" {
		query.Set("after", filter.After)
	}
	if filter.Limit != 0 {
		query.Set("limit", strconv.Itoa(filter.Limit))
	}
	if filter.Status != "" {
		query.Set("status", string(filter.Status))
	}
	if filter.OldestFirst {
		query.Set("order", "asc")
	}
	return call[VideoList](ctx, c, http.MethodGet, withQuery("/v1/videos", query), nil)
}

// CancelVideo cancels a video. It does not wait for its processes to exit.
func (c *Client) CancelVideo(ctx context.Context, id string) (Video, error) {
	return postIdempotent[Video](ctx, c, videoPath(id)+"/cancel", nil)
}

// DeleteVideo deletes a video and its files, and cancels it if necessary.
func (c *Client) DeleteVideo(ctx context.Context, id string) error {
	_, err := call[struct{}](ctx, c, http.MethodDelete, videoPath(id), nil)
	return err
}

// WaitVideo blocks until a video finishes. A failed video is not an error: check
// its Status.
func (c *Client) WaitVideo(ctx context.Context, id string) (Video, error) {
	return c.WatchVideo(ctx, id, func(Video) {})
}

// WatchVideo is like WaitVideo, and calls notify for each update. It reconnects
// as Watch does.
func (c *Client) WatchVideo(ctx context.Context, id string, notify func(Video)) (Video, error) {
	var last Video
	w := watcher{client: c, path: videoPath(id) + "/events", reconnecting: func(error) {}}
	w.handle = func(e event) error {
		last = Video{}
		if err := json.Unmarshal(e.data, &last); err != nil {
			return err
		}
		notify(last)
		return nil
	}
	err := w.run(ctx)
	switch {
	case errors.Is(err, errNoMoreEvents):
		// The stream has no event after the last one that we received, which came from a previous leader. Fetch the
		// final status instead.
		last, err = c.Video(ctx, id)
		if err == nil {
			notify(last)
		}
		return last, err
	case err != nil:
		return Video{}, fmt.Errorf("watch %s: %w", id, err)
	}
	return last, nil
}

// Variant names a file of a completed video.
type Variant string

// The variants.
const (
	VariantVideo       Variant = "video"
	VariantThumbnail   Variant = "thumbnail"
	VariantSpritesheet Variant = "spritesheet"
)

// DownloadVideo copies a file of a completed video to w, and verifies it against
// the SHA-256 in the response's ETag. On any error, discard what was written.
func (c *Client) DownloadVideo(ctx context.Context, id string, variant Variant, w io.Writer) error {
	variant = cmp.Or(variant, VariantVideo)
	path := withQuery(videoPath(id)+"/content", url.Values{"variant": {string(variant)}})
	if err := c.downloadObject(ctx, path, unknownSize, "", w); err != nil {
		return fmt.Errorf("download %s of %s: %w", variant, id, err)
	}
	return nil
}

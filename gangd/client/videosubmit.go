package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
)

// ParamLive is the Param of an error with CodeRateLimitExceeded if the tenant has reached its limit of unfinished
// videos. The request may then be repeated as soon as one of them has ended.
const ParamLive = "live"

// RateLimit is the state of a tenant's limit on new videos.
type RateLimit struct {
	// PerMinute is 0 if the response names no limit.
	PerMinute int
	// Remaining is the number of videos that the tenant may create at once.
	Remaining int
}

// SubmitVideo is like CreateVideo, for a caller that paces its own requests. It returns the tenant's rate limit, and
// does not retry a 429. It retries during an outage, and so requires an idempotency key.
func (c *Client) SubmitVideo(ctx context.Context, video VideoRequest, idempotencyKey string) (Video, RateLimit, error) {
	if idempotencyKey == "" {
		return Video{}, RateLimit{}, errors.New("submit video: an idempotency key is required")
	}
	body, err := video.body()
	if err != nil {
		return Video{}, RateLimit{}, err
	}
	req, err := jsonRequest(http.MethodPost, "/v1/videos", body)
	if err != nil {
		return Video{}, RateLimit{}, err
	}
	req.idempotencyKey = idempotencyKey
	o := outage{client: c}
	for {
		created, limit, err := c.submitVideoOnce(ctx, req)
		if e, answered := errors.AsType[*Error](err); err == nil || answered && e.StatusCode == http.StatusTooManyRequests {
			return created, limit, err
		}
		if err := o.wait(ctx, err); err != nil {
			return Video{}, RateLimit{}, err
		}
	}
}

func (c *Client) submitVideoOnce(ctx context.Context, req request) (created Video, limit RateLimit, err error) {
	resp, err := c.send(ctx, req)
	if err != nil {
		return created, limit, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes))
	if err == nil {
		err = json.Unmarshal(body, &created)
	}
	if err != nil {
		return created, limit, fmt.Errorf("read response from %s: %w", c.shownAddress, err)
	}
	// Both numbers are zero if the headers are absent.
	limit.PerMinute, _ = strconv.Atoi(resp.Header.Get("X-Ratelimit-Limit-Requests"))
	limit.Remaining, _ = strconv.Atoi(resp.Header.Get("X-Ratelimit-Remaining-Requests"))
	return created, limit, nil
}

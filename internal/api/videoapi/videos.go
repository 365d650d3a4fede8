package videoapi

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/video"
)

// tenantOf returns the tenant that a request is billed to. An operator may name any tenant.
func tenantOf(r *http.Request, named string) (string, error) {
	caller := rest.InfoOf(r).Caller
	if caller.Role == auth.Tenant && named != "" && named != caller.Tenant {
		return "", gang.RefuseField("tenant", "cannot be %q because token %s belongs to tenant %q; omit the field", named, caller.ID, caller.Tenant)
	}
	if named != "" && !gang.IsLabel(named) {
		return "", gang.RefuseField("tenant", "invalid name %.80q: use up to %d letters, digits and . _ - /", named, gang.MaxLabelLen)
	}
	return cmp.Or(named, caller.Tenant, config.DefaultTenant), nil
}

// videoProblem maps a service error to the response that OpenAI's clients expect. In particular, an invalid
// request is a 400.
func videoProblem(err error) error {
	var refused *gang.RefusedError
	var limit *video.LimitError
	switch {
	case errors.As(err, &refused):
		return &rest.Problem{Status: http.StatusBadRequest, Code: client.CodeInvalidValue, Param: refused.Field, Message: err.Error()}
	case errors.As(err, &limit) && limit.Quota:
		// No Retry-After, because retrying soon does not help.
		return &rest.Problem{Status: http.StatusTooManyRequests, Code: client.CodeInsufficientQuota, Message: limit.Reason}
	case errors.As(err, &limit) && limit.Live:
		return &rest.Problem{Status: http.StatusTooManyRequests, Code: client.CodeRateLimitExceeded, Param: client.ParamLive, Message: limit.Reason, RetryAfter: int(limit.RetryAfter / time.Second)}
	case errors.As(err, &limit):
		return &rest.Problem{Status: http.StatusTooManyRequests, Code: client.CodeRateLimitExceeded, Message: limit.Reason, RetryAfter: max(1, int(limit.RetryAfter/time.Second))}
	case errors.Is(err, video.ErrKeyTaken):
		return &rest.Problem{Status: http.StatusUnprocessableEntity, Code: client.CodeIdempotencyKeyReused, Param: "Idempotency-Key", Message: err.Error()}
	case errors.Is(err, video.ErrNotFound): // a fixed message, so that hidden and missing objects look alike
		return &rest.Problem{Status: http.StatusNotFound, Code: client.CodeNotFound, Param: "id", Message: "no resource with this ID exists"}
	case errors.Is(err, video.ErrEnded):
		return &rest.Problem{Status: http.StatusConflict, Code: client.CodeEnded, Param: "id", Message: err.Error()}
	}
	return err
}

func (s *API) createVideo(w http.ResponseWriter, r *http.Request) error {
	sub, err := s.readSubmission(r)
	if err != nil {
		return videoProblem(err)
	}
	return s.create(w, r, sub)
}

func (s *API) create(w http.ResponseWriter, r *http.Request, sub video.Submission) error {
	sub.Owner = rest.OwnerOf(r)
	v, receipt, err := s.videos.Create(r.Context(), sub)
	if err != nil {
		return videoProblem(err)
	}
	if receipt.Replayed {
		w.Header().Set("Idempotent-Replayed", "true")
	}
	if a := receipt.Allowance; a.Limit > 0 {
		w.Header().Set("X-Ratelimit-Limit-Requests", strconv.Itoa(a.Limit))
		w.Header().Set("X-Ratelimit-Remaining-Requests", strconv.Itoa(a.Left))
		w.Header().Set("X-Ratelimit-Reset-Requests", a.Reset.String())
	}
	rest.InfoOf(r).ChangedIDs = append(rest.InfoOf(r).ChangedIDs, string(v.ID))
	w.Header().Set("Location", "/v1/videos/"+string(v.ID))
	view := s.videoView(r, &v, s.waitOf(r, &v))
	view.IgnoredFields = video.MergeIgnored(view.IgnoredFields, sub.Request.Ignored) // a replay may have others
	writeVideo(w, http.StatusOK, view)
	return nil
}

// requestedVideo returns the video named in the path. Another tenant's video is reported as not found.
func (s *API) requestedVideo(r *http.Request) (video.View, error) {
	id, err := video.ParseID(r.PathValue("id"))
	if err != nil {
		return video.View{}, &rest.Problem{Status: http.StatusNotFound, Code: client.CodeNotFound, Param: "id", Message: err.Error()}
	}
	v, err := s.videos.Video(r.Context(), id)
	if err != nil {
		return v, videoProblem(err)
	}
	if caller := rest.InfoOf(r).Caller; caller.Role == auth.Tenant && caller.Tenant != v.Tenant {
		return v, videoProblem(video.ErrNotFound)
	}
	return v, nil
}

func (s *API) getVideo(w http.ResponseWriter, r *http.Request) error {
	v, err := s.requestedVideo(r)
	if err != nil {
		return err
	}
	writeVideo(w, http.StatusOK, s.videoView(r, &v, s.waitOf(r, &v)))
	return nil
}

// pollAfter is how long a client should wait between polls.
const pollAfter = 2 * time.Second

func writeVideo(w http.ResponseWriter, status int, v client.Video) {
	if !v.Status.Terminal() {
		w.Header().Set("Openai-Poll-After-Ms", strconv.FormatInt(pollAfter.Milliseconds(), 10))
	}
	rest.WriteJSON(w, status, v)
}

// The default and maximum page sizes of a list.
const (
	DefaultPage = 20
	MaxPage     = 100
)

func (s *API) listVideos(w http.ResponseWriter, r *http.Request) error {
	opts, err := listOptions(r)
	if err != nil {
		return err
	}
	page, err := s.videos.List(r.Context(), opts)
	if errors.Is(err, video.ErrNotFound) {
		return rest.Invalid("after", "video %s not found", opts.After)
	}
	if err != nil {
		return videoProblem(err)
	}
	out := client.VideoList{Object: "list", Data: []client.Video{}, HasMore: page.More, Incomplete: rest.Incomplete(page.ArchiveUnavailable, page.Indexing)}
	for i, wait := range s.videos.Waits(r.Context(), page.Videos) {
		out.Data = append(out.Data, s.videoView(r, &page.Videos[i], wait))
	}
	if n := len(out.Data); n > 0 {
		out.FirstID = &out.Data[0].ID
		out.LastID = &out.Data[n-1].ID
	}
	if page.Last != "" {
		out.LastID = new(string(page.Last))
	}
	rest.WriteJSON(w, http.StatusOK, out)
	return nil
}

func listOptions(r *http.Request) (video.ListOptions, error) {
	q := r.URL.Query()
	opts := video.ListOptions{Limit: DefaultPage, Tenant: cmp.Or(rest.InfoOf(r).Caller.Tenant, q.Get("tenant"))}
	if text := q.Get("limit"); text != "" {
		limit, err := strconv.Atoi(text)
		if err != nil || limit < 1 || limit > MaxPage {
			return opts, rest.Invalid("limit", "invalid limit %.20q: must be an integer between 1 and %d", text, MaxPage)
		}
		opts.Limit = limit
	}
	switch order := q.Get("order"); order {
	case "", "desc":
	case "asc":
		opts.Oldest = true
	default:
		return opts, rest.Invalid("order", "invalid order %.20q: must be asc or desc", order)
	}
	opts.Status = video.Status(q.Get("status"))
	if opts.Status != "" && !slices.Contains(video.Statuses(), opts.Status) {
		return opts, rest.Invalid("status", "invalid status %.20q: must be queued, in_progress, completed or failed", opts.Status)
	}
	if after := q.Get("after"); after != "" {
		id, err := video.ParseID(after)
		if err != nil {
			return opts, rest.Invalid("after", "%v", err)
		}
		opts.After = id
	}
	return opts, nil
}

func (s *API) deleteVideo(w http.ResponseWriter, r *http.Request) error {
	v, err := s.requestedVideo(r)
	if err != nil {
		return err
	}
	if err := s.videos.Delete(r.Context(), v.ID); err != nil {
		return videoProblem(err)
	}
	rest.WriteJSON(w, http.StatusOK, Deleted{string(v.ID), "video.deleted", true})
	return nil
}

// cancelVideo responds with 202 to the first cancellation, with 200 to a repeated one, and with 409 if the video has
// ended in another way.
func (s *API) cancelVideo(w http.ResponseWriter, r *http.Request) error {
	v, err := s.requestedVideo(r)
	if err != nil {
		return err
	}
	replayed := v.State == video.Cancelled
	switch {
	case replayed:
	case v.State.Terminal(): // checked here, because Cancel does not find archived videos
		err = fmt.Errorf("cancel video %s (%s): %w", v.ID, v.State, video.ErrEnded)
	default:
		v, replayed, err = s.videos.Cancel(r.Context(), v.ID)
	}
	if err != nil {
		return videoProblem(err)
	}
	status := http.StatusAccepted
	if replayed {
		status = http.StatusOK
	}
	writeVideo(w, status, s.videoView(r, &v, s.waitOf(r, &v)))
	return nil
}

func (s *API) estimateVideo(w http.ResponseWriter, r *http.Request) error {
	sub, err := s.readSubmission(r)
	if err != nil {
		return videoProblem(err)
	}
	sub.Request = sub.WithImages()
	p, err := s.videos.Estimate(r.Context(), sub.Tenant, &sub.Request)
	if err != nil {
		return videoProblem(err)
	}
	wait := s.videos.Preview(r.Context(), sub.Tenant, p)
	rest.WriteJSON(w, http.StatusOK, client.Estimate{
		Object: "video.estimate", Model: cmp.Or(sub.Request.Model, p.Model), ModelVersion: p.Model, GPUs: p.GPUs,
		RunSeconds: float64(p.RunMillis) / 1000, GPUSeconds: p.GPUSeconds(), Cost: s.amount(p.Cost), IgnoredFields: sub.Request.Ignored,
		Size: p.Size, Seconds: strconv.Itoa(p.Seconds), Frames: p.Frames, FPS: p.FPS,
		DeadlineAt:    (&video.Record{Accepted: time.Now().UnixMilli(), Plan: *p}).Expiry() / 1000,
		QueuePosition: wait.Position, ExpectedStart: wait.Start / 1000, ExpectedEnd: wait.End / 1000, Reason: string(wait.Cause), DeadlineAtRisk: wait.AtRisk,
		ExpectedReady: wait.Ready() / 1000,
	})
	return nil
}

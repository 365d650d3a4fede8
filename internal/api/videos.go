package api

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/video"
)

// Videos is the video service, as it is on the agent that leads. Its errors decide the answer, as
// those of the scheduler do, and video.ErrNotFound, video.ErrKeyTaken, video.ErrEnded and
// *video.LimitError.
type Videos interface {
	// Create returns once the video is durable.
	Create(ctx context.Context, ask video.Ask) (video.View, video.Receipt, error)
	// Cancel says whether that was ordered before.
	Cancel(ctx context.Context, id video.ID) (v video.View, before bool, err error)
	Delete(ctx context.Context, id video.ID) error
	Video(ctx context.Context, id video.ID) (video.View, error)
	List(ctx context.Context, want video.Selection) (video.Page, error)
	// Watch returns a channel that has something whenever the video has changed.
	Watch(id video.ID) (changed <-chan struct{}, forget func(), err error)
	Open(ctx context.Context, a gang.Artifact) (io.ReadSeekCloser, error)
	SignLink(id video.ID, variant string, expires int64) (string, error)

	Estimate(r *video.Request) (*video.Plan, error)
	Catalog() *video.Catalog
	// Currency is that of all amounts, such as "USD".
	Currency() string
	Usage(ctx context.Context, tenant string) (video.Statement, error)

	Webhooks
}

func (s *Server) videoRoutes(add func(func(route) http.HandlerFunc, ...route)) {
	add(s.quick,
		route{"POST", "/v1/videos", s.createVideo, videoTenants},
		route{"GET", "/v1/videos", s.listVideos, videoTenants},
		route{"GET", "/v1/videos/{id}", s.getVideo, videoTenants},
		route{"DELETE", "/v1/videos/{id}", s.deleteVideo, videoTenants},
		route{"POST", "/v1/videos/{id}/cancel", s.cancelVideo, videoTenants},
		route{"POST", "/v1/videos/{id}/remix", s.remixVideo, videoTenants},
		route{"POST", "/v1/videos/estimate", s.estimateVideo, videoTenants},
		route{"GET", "/v1/models", s.models, videoReaders},
		route{"GET", "/v1/models/{id}", s.model, videoReaders},
		route{"GET", "/v1/usage", s.usage, videoReaders},
		route{"GET", "/v1/webhooks", s.listWebhooks, videoTenants},
		route{"POST", "/v1/webhooks", s.addWebhook, videoTenants},
		route{"GET", "/v1/webhooks/secret", s.webhookSecret, videoTenants},
		route{"DELETE", "/v1/webhooks/{id}", s.removeWebhook, videoTenants},
		route{"POST", "/v1/webhooks/{id}/rotate", s.rotateWebhook, videoTenants},
		route{"GET", "/v1/webhooks/deliveries", s.listDeliveries, videoTenants},
		route{"POST", "/v1/webhooks/deliveries/{id}/resend", s.resendDelivery, videoTenants},
	)
	add(s.stream,
		route{"GET", "/v1/videos/{id}/content", s.videoContent, linked},
		route{"GET", "/v1/videos/{id}/events", s.videoEvents, videoTenants},
	)
}

// tenantOf is who pays for what is asked for: an operator may name anybody.
func tenantOf(r *http.Request, named string) (string, error) {
	who := visitOf(r).who
	if who.Role == auth.Tenant && named != "" && named != who.Tenant {
		return "", gang.RefuseField("tenant", "cannot be %q because token %s belongs to tenant %q; omit the field", named, who.ID, who.Tenant)
	}
	if named != "" && !gang.IsLabel(named) {
		return "", gang.RefuseField("tenant", "invalid name %.80q: use up to %d letters, digits and . _ - /", named, gang.MaxLabelLen)
	}
	return cmp.Or(named, who.Tenant, config.DefaultTenant), nil
}

// videoProblem answers in the way that clients of OpenAI's know: what is wrong with a request is a 400.
func videoProblem(err error) error {
	var refused *gang.RefusedError
	var limit *video.LimitError
	switch {
	case errors.As(err, &refused):
		return &problem{status: http.StatusBadRequest, code: client.CodeInvalidValue, param: refused.Field, message: err.Error()}
	case errors.As(err, &limit) && limit.Quota:
		// It is of no use to try again soon, as clients do after a 429.
		return &problem{status: http.StatusTooManyRequests, code: client.CodeInsufficientQuota, message: limit.Reason}
	case errors.As(err, &limit):
		return &problem{status: http.StatusTooManyRequests, code: client.CodeRateLimitExceeded, message: limit.Reason, retryAfter: max(1, int(limit.After/time.Second))}
	case errors.Is(err, video.ErrKeyTaken):
		return &problem{status: http.StatusUnprocessableEntity, code: client.CodeIdempotencyKeyReused, param: "Idempotency-Key", message: err.Error()}
	case errors.Is(err, video.ErrNotFound): // a fixed message, so that hidden and missing objects look alike
		return &problem{status: http.StatusNotFound, code: client.CodeNotFound, param: "id", message: "no resource with this ID exists"}
	case errors.Is(err, video.ErrEnded):
		return &problem{status: http.StatusConflict, code: client.CodeEnded, param: "id", message: err.Error()}
	}
	return err
}

func (s *Server) createVideo(w http.ResponseWriter, r *http.Request) error {
	ask, ignored, err := s.readAsk(r)
	if err != nil {
		return videoProblem(err)
	}
	return s.create(w, r, ask, ignored)
}

func (s *Server) create(w http.ResponseWriter, r *http.Request, ask video.Ask, ignored []string) error {
	ask.Submitter = visitOf(r).who.Submitter()
	v, receipt, err := s.videos.Create(r.Context(), ask)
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
	visitOf(r).touched = append(visitOf(r).touched, string(v.ID))
	w.Header().Set("Location", "/v1/videos/"+string(v.ID))
	shown := s.show(&v, nil)
	shown.IgnoredFields = ignored
	writeVideo(w, http.StatusOK, shown)
	return nil
}

// video returns the one that the path names, if it is there for the one who asks.
func (s *Server) video(r *http.Request) (video.View, error) {
	id, err := video.ParseID(r.PathValue("id"))
	if err != nil {
		return video.View{}, &problem{status: http.StatusNotFound, code: client.CodeNotFound, param: "id", message: err.Error()}
	}
	v, err := s.videos.Video(r.Context(), id)
	if err != nil {
		return v, videoProblem(err)
	}
	if who := visitOf(r).who; who.Role == auth.Tenant && who.Tenant != v.Tenant {
		return v, videoProblem(video.ErrNotFound)
	}
	return v, nil
}

func (s *Server) getVideo(w http.ResponseWriter, r *http.Request) error {
	v, err := s.video(r)
	if err != nil {
		return err
	}
	writeVideo(w, http.StatusOK, s.show(&v, s.outlook(r, &v)))
	return nil
}

// outlook says how the gang of a video stands; nil where it has none now.
func (s *Server) outlook(r *http.Request, v *video.View) *gang.Outlook {
	if v.State != video.Scheduled && v.State != video.Running {
		return nil
	}
	out, err := s.queue(r).Outlook(r.Context(), v.ID.GangID())
	if err != nil {
		return nil // it is not submitted yet
	}
	return &out
}

// pollAfter is how long a client is to wait before it asks again.
const pollAfter = 2 * time.Second

func writeVideo(w http.ResponseWriter, status int, v client.Video) {
	if !v.Status.Terminal() {
		w.Header().Set("Openai-Poll-After-Ms", strconv.FormatInt(pollAfter.Milliseconds(), 10))
	}
	writeJSON(w, status, v)
}

// Pages of a list.
const (
	defaultPage = 20
	maxPage     = 100
)

func (s *Server) listVideos(w http.ResponseWriter, r *http.Request) error {
	want, err := videoSelection(r)
	if err != nil {
		return err
	}
	page, err := s.videos.List(r.Context(), want)
	if errors.Is(err, video.ErrNotFound) {
		return invalid("after", "video %s not found", want.After)
	}
	if err != nil {
		return videoProblem(err)
	}
	out := client.VideoList{Object: "list", Data: []client.Video{}, HasMore: page.More, Incomplete: incomplete(page.ArchiveUnavailable, page.Indexing)}
	for i := range page.Videos {
		out.Data = append(out.Data, s.show(&page.Videos[i], nil))
	}
	if n := len(out.Data); n > 0 {
		out.FirstID, out.LastID = &out.Data[0].ID, &out.Data[n-1].ID
	}
	if page.Last != "" {
		out.LastID = new(string(page.Last))
	}
	writeJSON(w, http.StatusOK, out)
	return nil
}

func videoSelection(r *http.Request) (video.Selection, error) {
	q := r.URL.Query()
	want := video.Selection{Limit: defaultPage, Tenant: cmp.Or(visitOf(r).who.Tenant, q.Get("tenant"))}
	if text := q.Get("limit"); text != "" {
		limit, err := strconv.Atoi(text)
		if err != nil || limit < 1 || limit > maxPage {
			return want, invalid("limit", "invalid limit %.20q: must be an integer between 1 and %d", text, maxPage)
		}
		want.Limit = limit
	}
	switch order := q.Get("order"); order {
	case "", "desc":
	case "asc":
		want.Oldest = true
	default:
		return want, invalid("order", "invalid order %.20q: must be asc or desc", order)
	}
	if want.Status = video.Status(q.Get("status")); want.Status != "" && !slices.Contains(video.Statuses(), want.Status) {
		return want, invalid("status", "invalid status %.20q: must be queued, in_progress, completed or failed", want.Status)
	}
	if after := q.Get("after"); after != "" {
		id, err := video.ParseID(after)
		if err != nil {
			return want, invalid("after", "%v", err)
		}
		want.After = id
	}
	return want, nil
}

func (s *Server) deleteVideo(w http.ResponseWriter, r *http.Request) error {
	v, err := s.video(r)
	if err != nil {
		return err
	}
	if err := s.videos.Delete(r.Context(), v.ID); err != nil {
		return videoProblem(err)
	}
	writeJSON(w, http.StatusOK, Deleted{string(v.ID), "video.deleted", true})
	return nil
}

// cancelVideo answers 202 when the order is given now, 200 when it was given before, and 409 when the
// video has ended otherwise.
func (s *Server) cancelVideo(w http.ResponseWriter, r *http.Request) error {
	v, err := s.video(r)
	if err != nil {
		return err
	}
	before := v.State == video.Cancelled
	switch {
	case before:
	case v.State.Terminal(): // perhaps for so long that it is in the archive alone
		err = fmt.Errorf("cancel video %s (%s): %w", v.ID, v.State, video.ErrEnded)
	default:
		v, before, err = s.videos.Cancel(r.Context(), v.ID)
	}
	if err != nil {
		return videoProblem(err)
	}
	status := http.StatusAccepted
	if before {
		status = http.StatusOK
	}
	writeVideo(w, status, s.show(&v, nil))
	return nil
}

func (s *Server) estimateVideo(w http.ResponseWriter, r *http.Request) error {
	ask, ignored, err := s.readAsk(r)
	if err != nil {
		return videoProblem(err)
	}
	if len(ask.Image) > 0 {
		ask.Request.Image = new(gang.Artifact)
	}
	p, err := s.videos.Estimate(&ask.Request)
	if err != nil {
		return videoProblem(err)
	}
	writeJSON(w, http.StatusOK, client.Estimate{
		Object: "video.estimate", Model: cmp.Or(ask.Request.Model, p.Model), ModelVersion: p.Model, GPUs: p.GPUs,
		RunSeconds: float64(p.RunMillis) / 1000, GPUSeconds: p.GPUSeconds(), Cost: s.amount(p.Cost), IgnoredFields: ignored,
	})
	return nil
}

// linkFor is how long a link to a file is good.
const linkFor = time.Hour

// link is one to a file of a video that needs no header.
func (s *Server) link(id video.ID, variant string) string {
	expires := time.Now().Add(linkFor).Unix()
	signature, err := s.videos.SignLink(id, variant, expires)
	if err != nil {
		return ""
	}
	q := url.Values{"variant": {variant}, "expires": {strconv.FormatInt(expires, 10)}, "signature": {signature}}
	return "/v1/videos/" + string(id) + "/content?" + q.Encode()
}

// isLink reports whether a request comes with a signature instead of a token.
func isLink(r *http.Request) bool {
	return strings.HasSuffix(r.URL.Path, "/content") && r.URL.Query().Has("signature")
}

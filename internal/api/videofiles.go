package api

import (
	"crypto/subtle"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/video"
)

// videoContent sends a file of a video, or the part of it that is asked for.
func (s *Server) videoContent(w http.ResponseWriter, r *http.Request) error {
	variant := r.URL.Query().Get("variant")
	if variant == "" {
		variant = "video"
	}
	if isLink(r) {
		if err := s.checkLink(r, variant); err != nil {
			return err
		}
	}
	v, err := s.video(r)
	if err != nil {
		return err
	}
	a, err := s.fileOf(&v, variant)
	if err != nil {
		return err
	}
	body, err := s.videos.Open(r.Context(), *a)
	if err != nil {
		return fileProblem(v.ID, variant, err)
	}
	defer body.Close()
	w.Header().Set("Cache-Control", "private, max-age=3600")
	s.sendFile(w, r, string(v.ID), a, body)
	return nil
}

func fileProblem(id video.ID, what string, err error) *problem {
	if errors.Is(err, video.ErrNotFound) {
		return &problem{status: http.StatusNotFound, code: client.CodeExpired, param: "id", message: fmt.Sprintf("the %s of %s is no longer available", what, id)}
	}
	return &problem{status: http.StatusBadGateway, code: client.CodeBlobStore, cause: err, retryAfter: 1, message: fmt.Sprintf("cannot read the %s of %s from the blob store", what, id)}
}

// fileOf is a file of a video that is done. Of any other nothing is readable, whatever was made.
func (s *Server) fileOf(v *video.View, variant string) (*gang.Artifact, error) {
	if v.State != video.Succeeded || v.Files == nil {
		p := &problem{status: http.StatusNotFound, code: client.CodeNoArtifact, param: "id", message: fmt.Sprintf("%s (%s) has no content to download", v.ID, v.State)}
		if !v.State.Terminal() {
			p.retryAfter = int(pollAfter / time.Second)
		}
		return nil, p
	}
	a, known := variants(v.Files)[variant]
	if !known || a == nil {
		return nil, &problem{status: http.StatusNotFound, code: client.CodeNoArtifact, param: "variant", message: fmt.Sprintf("%s has no variant %.40q: use video, thumbnail or spritesheet", v.ID, variant)}
	}
	return a, nil
}

func (s *Server) checkLink(r *http.Request, variant string) error {
	q := r.URL.Query()
	expires, err := strconv.ParseInt(q.Get("expires"), 10, 64)
	want := ""
	if err == nil {
		if want, err = s.videos.SignLink(video.ID(r.PathValue("id")), variant, expires); err != nil {
			return err
		}
	}
	if err != nil || subtle.ConstantTimeCompare([]byte(want), []byte(q.Get("signature"))) != 1 || time.Now().Unix() > expires {
		return &problem{status: http.StatusForbidden, code: client.CodeForbidden, message: "the signed URL is invalid or has expired: retrieve the video again for new links"}
	}
	return nil
}

// videoEvents streams a video until it has ended. IDs are those of its changes, so that a client
// that comes back with the last one it had hears of nothing twice. Where that was the end it is
// answered with 204, which tells browsers to stay away.
func (s *Server) videoEvents(w http.ResponseWriter, r *http.Request) error {
	v, err := s.video(r)
	if err != nil {
		return err
	}
	out := newEventWriter(w, r.Header.Get("Last-Event-ID"))
	if v.State.Terminal() && changedAt(&v) <= out.id {
		w.WriteHeader(http.StatusNoContent)
		return nil
	}
	changed, forget, err := s.videos.Watch(v.ID)
	if err != nil {
		return err
	}
	defer forget()
	s.metrics.streams.Inc()
	defer s.metrics.streams.Dec()
	if err := out.open(); err != nil {
		return nil // the client has left
	}
	ping := time.NewTicker(s.ping)
	defer ping.Stop()
	var last sentVideo
	for opened := time.Now(); ; {
		if v, err = s.video(r); err != nil { // it was deleted, or another agent leads
			return nil
		}
		if err := s.videoEvent(out, r, &v, &last); err != nil || v.State.Terminal() {
			return nil
		}
		var recheck <-chan time.Time // a new forecast does not change the video
		if v.State == video.Scheduled {
			recheck = time.After(min(s.ping, max(pollAfter, time.Since(opened))))
		}
		if !s.nextEvent(r, out, changed, ping.C, recheck) {
			return nil
		}
	}
}

// changedAt grows with each change of a video. One in the archive tells of its end alone.
func changedAt(v *video.View) uint64 { return uint64(max(v.Updated, v.Ended)) }

// sentVideo is what a stream's last event said.
type sentVideo struct {
	video.View
	expectedStart int64 // Unix seconds
}

// startMoved reports whether an expected start is new, gone, or off by more than 5 s and a tenth of the wait.
func (last *sentVideo) startMoved(start int64) bool {
	return max(start-last.expectedStart, last.expectedStart-start) > max(5, (start-time.Now().Unix())/10)
}

// videoEvent tells of a video what the client has not heard.
func (s *Server) videoEvent(out *eventWriter, r *http.Request, v *video.View, last *sentVideo) error {
	heard := changedAt(v) <= out.id && !v.State.Terminal()
	if heard && v.State != video.Scheduled {
		return nil
	}
	shown := s.show(v, s.outlook(r, v))
	if heard && !last.startMoved(shown.ExpectedStart) {
		return nil
	}
	kind := client.EventStatus
	switch {
	case v.State.Terminal():
		kind = client.EventDone
	case !heard && last.State == v.State && last.Target == v.Target:
		kind = client.EventProgress
	}
	*last = sentVideo{*v, shown.ExpectedStart}
	if heard {
		out.id-- // the video has not changed, so the event repeats its ID
	} else {
		out.id = max(out.id+1, changedAt(v)) - 1 // the event has the next one
	}
	return out.event(kind, shown)
}

// nextEvent waits for a change; it reports false where the stream is to end.
func (s *Server) nextEvent(r *http.Request, out *eventWriter, changed <-chan struct{}, ping, recheck <-chan time.Time) bool {
	for {
		select {
		case <-changed:
			return true
		case <-recheck:
			return true
		case <-ping:
			if out.comment("ping") != nil {
				return false
			}
		case <-s.closing:
			return false
		case <-r.Context().Done():
			return false
		}
	}
}

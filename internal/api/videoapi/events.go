package videoapi

import (
	"net/http"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/video"
)

// streamVideoEvents streams a video's updates until it has ended. Event IDs derive from the time of the change, so a
// client that reconnects with Last-Event-ID gets no duplicates. If the client has already received the final event,
// the response is 204, which stops browsers from reconnecting.
func (s *API) streamVideoEvents(w http.ResponseWriter, r *http.Request) error {
	v, err := s.requestedVideo(r)
	if err != nil {
		return err
	}
	out := rest.NewEventWriter(w, r.Header.Get("Last-Event-ID"))
	if v.State.Terminal() && changedAt(&v) <= out.ID {
		w.WriteHeader(http.StatusNoContent)
		return nil
	}
	changed, stop, err := s.videos.Watch(v.ID)
	if err != nil {
		return err
	}
	defer stop()
	s.events.Count.Inc()
	defer s.events.Count.Dec()
	if err := out.Open(); err != nil {
		return nil // the client has disconnected
	}
	ping := time.NewTicker(s.events.PingInterval)
	defer ping.Stop()
	var last sentVideo
	for {
		v, err = s.requestedVideo(r)
		if err != nil { // the video was deleted, or another agent became the leader
			return nil
		}
		if err := s.sendVideoEvent(out, r, &v, &last); err != nil || v.State.Terminal() {
			return nil
		}
		if !s.awaitChange(r, out, changed, ping.C) {
			return nil
		}
	}
}

// changedAt returns a number that increases with each change of a video. For an archived video, it is the end time.
func changedAt(v *video.View) uint64 { return uint64(max(v.Updated, v.Ended)) }

// sentVideo is the content of a stream's last event.
type sentVideo struct {
	video.View
	wait video.Wait
}

// sendVideoEvent sends an event if the video or its wait has changed since the client's last event.
func (s *API) sendVideoEvent(out *rest.EventWriter, r *http.Request, v *video.View, last *sentVideo) error {
	alreadySent := changedAt(v) <= out.ID && !v.State.Terminal()
	wait := s.waitOf(r, v)
	waitChanged := wait.Differs(last.wait, time.Now())
	if alreadySent && !waitChanged {
		return nil
	}
	kind := client.EventStatus
	switch {
	case v.State.Terminal():
		kind = client.EventDone
	case !waitChanged && last.State == v.State && last.Target == v.Target:
		kind = client.EventProgress
	}
	*last = sentVideo{*v, wait}
	if alreadySent {
		out.ID-- // the video has not changed, so the event repeats its ID
	} else {
		out.ID = max(out.ID+1, changedAt(v)) - 1 // Event increments the ID
	}
	return out.Event(kind, s.videoView(r, v, wait))
}

// awaitChange sends keep-alive comments until the video changes. It returns false if the stream should end.
func (s *API) awaitChange(r *http.Request, out *rest.EventWriter, changed <-chan struct{}, ping <-chan time.Time) bool {
	for {
		select {
		case <-changed:
			return true
		case <-ping:
			if out.Comment("ping") != nil {
				return false
			}
		case <-s.events.Closing:
			return false
		case <-r.Context().Done():
			return false
		}
	}
}

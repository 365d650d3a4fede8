package videoapi

import (
	"net/http"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/video"
)

// videoEvents streams a video until it has ended. IDs are those of its changes, so that a client
// that comes back with the last one it had hears of nothing twice. Where that was the end it is
// answered with 204, which tells browsers to stay away.
func (s *API) videoEvents(w http.ResponseWriter, r *http.Request) error {
	v, err := s.video(r)
	if err != nil {
		return err
	}
	out := rest.NewEventWriter(w, r.Header.Get("Last-Event-ID"))
	if v.State.Terminal() && changedAt(&v) <= out.ID {
		w.WriteHeader(http.StatusNoContent)
		return nil
	}
	changed, forget, err := s.videos.Watch(v.ID)
	if err != nil {
		return err
	}
	defer forget()
	s.events.Count.Inc()
	defer s.events.Count.Dec()
	if err := out.Open(); err != nil {
		return nil // the client has left
	}
	ping := time.NewTicker(s.events.Ping)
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
			recheck = time.After(min(s.events.Ping, max(pollAfter, time.Since(opened))))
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
func (s *API) videoEvent(out *rest.EventWriter, r *http.Request, v *video.View, last *sentVideo) error {
	heard := changedAt(v) <= out.ID && !v.State.Terminal()
	if heard && v.State != video.Scheduled {
		return nil
	}
	shown := s.show(r, v, s.outlook(r, v))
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
		out.ID-- // the video has not changed, so the event repeats its ID
	} else {
		out.ID = max(out.ID+1, changedAt(v)) - 1 // the event has the next one
	}
	return out.Event(kind, shown)
}

// nextEvent waits for a change; it reports false where the stream is to end.
func (s *API) nextEvent(r *http.Request, out *rest.EventWriter, changed <-chan struct{}, ping, recheck <-chan time.Time) bool {
	for {
		select {
		case <-changed:
			return true
		case <-recheck:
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

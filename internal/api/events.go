package api

import (
	"context"
	"net/http"
	"reflect"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// streamGangEvents streams a gang's status until the gang has ended. A client must reconnect if the stream ends
// without a done event. It misses nothing, because every stream starts with the current status. Event IDs continue
// from Last-Event-ID.
func (s *Server) streamGangEvents(w http.ResponseWriter, r *http.Request) error {
	id, err := gangID(r)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	changes, err := s.queueFor(r).Watch(ctx, id)
	if err != nil {
		return err
	}
	s.eventStreams.Count.Inc()
	defer s.eventStreams.Count.Dec()

	out := gangEvents{EventWriter: rest.NewEventWriter(w, r.Header.Get("Last-Event-ID"))}
	if err := out.Open(); err != nil {
		return nil // the client has disconnected
	}
	ping := time.NewTicker(s.eventStreams.PingInterval)
	defer ping.Stop()
	for {
		select {
		case g, ok := <-changes:
			if !ok {
				return nil
			}
			if err := out.sendStatus(g); err != nil || g.State.Terminal() {
				return nil
			}
		case <-ping.C:
			if out.Comment("ping") != nil {
				return nil
			}
		case <-s.eventStreams.Closing:
			return nil
		case <-ctx.Done():
			return nil
		}
	}
}

// gangEvents writes the events of one gang.
type gangEvents struct {
	*rest.EventWriter
	last *ganginfo.Status
}

// sendStatus sends a status event, or a smaller progress event if only the progress has changed.
func (e *gangEvents) sendStatus(g ganginfo.Status) error {
	kind := client.EventStatus
	data := any(GangView(g))
	switch {
	case g.State.Terminal():
		kind = client.EventDone
	case g.Progress != nil && e.last != nil && equalExceptProgress(*e.last, g):
		kind = client.EventProgress
		data = g.Progress
	}
	e.last = &g
	return e.Event(kind, data)
}

// equalExceptProgress reports whether two statuses differ only in progress and GPU telemetry. If telemetry counted,
// most progress events of a large gang would become full status events.
func equalExceptProgress(a, b ganginfo.Status) bool {
	for _, s := range []*ganginfo.Status{&a, &b} {
		s.Progress = nil
		s.Telemetry = nil
		s.Utilization = gang.Utilization{}
		s.IdleMillis = 0
		s.Lanes = convertAll(s.Lanes, func(m client.MemberStatus) client.MemberStatus {
			m.Telemetry = nil
			return m
		})
	}
	return reflect.DeepEqual(a, b)
}

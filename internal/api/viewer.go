package api

import (
	"context"
	"net/http"
	"strings"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// viewerQueue shows every gang, without its tenant's content. It does not guard the methods that write, because the
// route table does not let viewers reach them.
type viewerQueue struct{ Queue }

// Gang implements Queue.
func (q viewerQueue) Gang(ctx context.Context, id gang.ID) (ganginfo.Status, error) {
	g, err := q.Queue.Gang(ctx, id)
	return withoutContent(g), err
}

// Gangs implements Queue.
func (q viewerQueue) Gangs(ctx context.Context, filter ganginfo.Selection) ([]ganginfo.Status, int, error) {
	gangs, total, err := q.Queue.Gangs(ctx, filter)
	return convertAll(gangs, withoutContent), total, err
}

// Explain implements Queue.
func (q viewerQueue) Explain(ctx context.Context, id gang.ID) (ganginfo.Explanation, error) {
	out, err := q.Queue.Explain(ctx, id)
	out.Status = withoutContent(out.Status)
	return out, err
}

// Watch implements Queue.
func (q viewerQueue) Watch(ctx context.Context, id gang.ID) (<-chan ganginfo.Status, error) {
	changes, err := q.Queue.Watch(ctx, id)
	if err != nil {
		return nil, err
	}
	return redactStream(ctx, changes, func(_ context.Context, g ganginfo.Status) (ganginfo.Status, error) {
		return withoutContent(g), nil
	}), nil
}

// withoutContent removes the parts of a specification that can hold prompts or secrets, or name a private image.
// It also removes the messages that can name a tenant's files or quote its runner.
func withoutContent(g ganginfo.Status) ganginfo.Status {
	if g.Spec != nil {
		spec := *g.Spec // the original is shared with the coordinator
		spec.Params = nil
		spec.Inputs = nil
		spec.Overrides = nil
		spec.Source = nil
		spec.Pins = spec.Pins.Public()
		spec.ImageWarning = ""
		g.Spec = &spec
	}
	g.Description = gang.Description{Labels: g.Description.Labels}
	g.OutputWarning = hideMessage(g.OutputWarning)
	g.CheckpointError = hideMessage(g.CheckpointError)
	g.CheckpointWarning = hideMessage(g.CheckpointWarning)
	g.StopError = hideMessage(g.StopError)
	g.Outputs = convertAll(g.Outputs, func(o gang.Output) gang.Output {
		o.Warning = hideMessage(o.Warning)
		return o
	})
	g.Notices = convertAll(g.Notices, func(n gang.Notice) gang.Notice {
		n.Message = hideMessage(n.Message)
		return n
	})
	return g
}

// hideMessage replaces a non-empty message with a placeholder.
func hideMessage(message string) string {
	if message == "" {
		return ""
	}
	return "the message is not shown to viewers"
}

// viewerResponse removes the excerpts of a gang's log that are quoted in reasons. It filters whole responses, because
// a gang's reason is copied into the reasons of waits, nodes, quarantines, models and conditions. It relies on
// handlers writing each JSON document and each event in a single call.
type viewerResponse struct{ http.ResponseWriter }

func (w viewerResponse) WriteHeader(status int) {
	if w.isFiltered() {
		w.Header().Del("Content-Length")
	}
	w.ResponseWriter.WriteHeader(status)
}

func (w viewerResponse) Write(body []byte) (int, error) {
	if !w.isFiltered() {
		return w.ResponseWriter.Write(body)
	}
	w.Header().Del("Content-Length")
	if _, err := w.ResponseWriter.Write(gang.JSONWithoutQuotes(body)); err != nil {
		return 0, err
	}
	return len(body), nil
}

// Unwrap lets an http.ResponseController reach the connection.
func (w viewerResponse) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w viewerResponse) isFiltered() bool {
	mediaType, _, _ := strings.Cut(w.Header().Get("Content-Type"), ";")
	isJSON := mediaType == "application/json" || mediaType == "text/event-stream"
	return isJSON && w.Header().Get("Content-Encoding") == ""
}

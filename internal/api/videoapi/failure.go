package videoapi

import (
	"net/http"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/video"
)

func showFailure(r *http.Request, f *video.Failure) *client.VideoError {
	if f == nil {
		return nil
	}
	out := &client.VideoError{Code: f.Code, Message: f.PublicMessage()}
	if rest.VisitOf(r).IsOperator() && f.Message != out.Message {
		out.Cause = f.Message
	}
	return out
}

// ForCaller replaces the message of a server error on a video route, unless the caller is an operator.
// The original can name agents, Consul or the blob store, and becomes the logged cause.
func ForCaller(r *http.Request, p *rest.Problem) *rest.Problem {
	visit := rest.VisitOf(r)
	if p.Status < http.StatusInternalServerError || visit.Scope != auth.ScopeVideos || visit.IsOperator() {
		return p
	}
	public := *p
	switch {
	case p.Code == client.CodeBlobStore:
		public.Message = "the file is temporarily unavailable; retry shortly"
	case p.Status == http.StatusServiceUnavailable:
		public.Message = "the service is temporarily unavailable; retry shortly"
	case p.Status == http.StatusBadGateway, p.Status == http.StatusGatewayTimeout:
		public.Message = "the service did not respond; the request may have taken effect"
	default:
		public.Message = "internal server error"
	}
	if p.Cause == nil && p.Code != client.CodeNotLeading { // a failover would log every request
		public.Cause = p
	}
	return &public
}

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
	if rest.InfoOf(r).IsOperator() && f.Message != out.Message {
		out.Cause = f.Message
	}
	return out
}

// ForCaller replaces the message of a server error or overload on a video route, unless the caller is an operator.
// The original can name agents, Consul, the blob store or the cluster's load, and becomes the cause.
func ForCaller(r *http.Request, p *rest.Problem) *rest.Problem {
	visit := rest.InfoOf(r)
	overloaded := p.Code == client.CodeOverloaded
	if p.Status < http.StatusInternalServerError && !overloaded || visit.Scope != auth.ScopeVideos || visit.IsOperator() {
		return p
	}
	public := *p
	switch {
	case overloaded:
		public.Message = "too many requests or videos are in progress; retry shortly"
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

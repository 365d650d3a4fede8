package videoapi

import (
	"net/http"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/video"
)

func failureView(r *http.Request, f *video.Failure) *client.VideoError {
	if f == nil {
		return nil
	}
	out := &client.VideoError{Code: f.Code, Message: f.PublicMessage()}
	if rest.InfoOf(r).IsOperator() && f.Message != out.Message {
		out.Cause = f.Message
	}
	return out
}

// ForCaller returns the problem as the caller may see it. On a video route, it replaces the message of a server error
// or an overload, unless the caller is an operator. The original message can name agents, Consul, the blob store or
// the cluster's load, so it is only logged, as the cause.
func ForCaller(r *http.Request, p *rest.Problem) *rest.Problem {
	info := rest.InfoOf(r)
	overloaded := p.Code == client.CodeOverloaded
	if p.Status < http.StatusInternalServerError && !overloaded || info.Scope != auth.ScopeVideos || info.IsOperator() {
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
	if p.Cause == nil && p.Code != client.CodeNotLeading { // otherwise every request during a failover would be logged
		public.Cause = p
	}
	return &public
}

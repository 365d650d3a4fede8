package consul

import (
	"context"
	"net/http"
	"net/url"

	"github.com/hashicorp/consul/api"
)

// anonymousKey is under the prefix of the gang records, but never exists. It can still test read access, because
// Consul checks the permission before it looks for the key.
const anonymousKey = "gangs/.doctor"

// anonymousClient sends requests without a token or client certificate. Consul's own client cannot, because it takes
// both from the environment.
type anonymousClient struct {
	client *http.Client
	kv     url.URL
}

// newAnonymousClient returns an anonymousClient. conf must have been completed by api.NewClient.
func newAnonymousClient(conf *api.Config) anonymousClient {
	transport := conf.Transport.Clone()
	transport.DisableKeepAlives = true
	if transport.TLSClientConfig != nil {
		transport.TLSClientConfig.Certificates = nil
	}
	return anonymousClient{
		client: &http.Client{Transport: transport, Timeout: requestTimeout},
		kv:     url.URL{Scheme: conf.Scheme, Host: conf.Address, Path: conf.PathPrefix + "/v1/kv"},
	}
}

// AnonymousCanRead reports whether Consul lets a client without a token or certificate read gangd's
// state. It is false if the request fails, which is how mutual TLS refuses such a client.
func (s *Store) AnonymousCanRead(ctx context.Context) bool {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, s.anonymous.kv.JoinPath(s.prefix, anonymousKey).String(), nil)
	if err != nil {
		return false
	}
	response, err := s.anonymous.client.Do(request)
	if err != nil {
		return false
	}
	defer response.Body.Close()
	return response.Header.Get("X-Consul-Index") != "" // only a permitted read has this header, even if its status is 404
}

package devcluster

import (
	"net/http"
	"time"
)

// ownerTransport fetches the cluster's token before each request. A command therefore survives a restart, which
// changes the token, and sends nothing to the port while the cluster is stopped.
type ownerTransport struct {
	ports Ports
	next  http.RoundTripper
}

// NewOwnerTransport returns a transport that authenticates requests to the cluster's gangd agent as its owner.
func NewOwnerTransport(p Ports) http.RoundTripper {
	next := &http.Transport{ResponseHeaderTimeout: time.Minute, MaxIdleConnsPerHost: 32}
	return ownerTransport{ports: p, next: next}
}

func (t ownerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Host != t.ports.address(gangdHTTP) { // a redirect to the blob store
		return t.next.RoundTrip(r)
	}
	credentials, err := FindCredentials(r.Context(), t.ports)
	if err != nil {
		if r.Body != nil {
			r.Body.Close()
		}
		return nil, err
	}
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+credentials.GangdToken)
	return t.next.RoundTrip(r)
}

package nomad

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"net/url"

	"github.com/hashicorp/go-cleanhttp"
	"github.com/hashicorp/nomad/api"
)

// maxConnections stays below Nomad's default limits.http_max_conns_per_client of 100, beyond which it responds with
// 429, and leaves some connections for other programs on the host. Further requests wait.
const maxConnections = 80

// newHTTPClient returns a client with the defaults of api.NewClient, limited to maxConnections. api.NewClient does
// not expose its transport.
func newHTTPClient(conf *api.Config) (*http.Client, error) {
	address, err := url.Parse(conf.Address)
	if err != nil {
		return nil, err
	}
	transport := cleanhttp.DefaultPooledTransport()
	transport.MaxConnsPerHost = maxConnections
	transport.MaxIdleConnsPerHost = maxConnections / 4 // lanes open in bursts
	transport.DisableCompression = true
	transport.TLSClientConfig = &tls.Config{MinVersion: tls.VersionTLS12}
	transport.ForceAttemptHTTP2 = false
	if address.Scheme == "unix" {
		transport.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", address.EscapedPath())
		}
	}
	client := &http.Client{Transport: transport}
	err = api.ConfigureTLS(client, conf.TLSConfig)
	client.Transport = uncompressedTransport{transport}
	return client, err
}

// uncompressedTransport removes the API client's request for gzip. With gzip, Nomad would allocate a compressor of
// about 1 MB for each response, and flush it twice for each batch of events.
type uncompressedTransport struct{ http.RoundTripper }

func (u uncompressedTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Del("Accept-Encoding")
	return u.RoundTripper.RoundTrip(r)
}

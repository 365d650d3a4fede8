package image

import (
	"net"
	"net/http"
	"net/netip"
	"syscall"
	"time"

	"github.com/gangd/gangd/internal/policy"
)

const dialTimeout = 10 * time.Second

var (
	// These transports differ in the addresses that they may dial. Each has its own connection pool, so a request
	// never reuses a connection that its own rule would forbid.
	allowedHostTransport = newTransport(func(a netip.Addr) bool { return !a.IsLinkLocalUnicast() })
	publicHostTransport  = newTransport(isPublic)
	proxyTransport       = http.DefaultTransport

	// sharedAddresses is the range of RFC 6598, which clouds use internally.
	sharedAddresses = netip.MustParsePrefix("100.64.0.0/10")
)

// guard restricts the requests of a pull. Registries redirect clients to token services and blob storage. Such a host
// must either be allowed by policy, or use HTTPS and have a public address.
type guard struct {
	registry string
	policy   policy.Images
}

// RoundTrip implements http.RoundTripper.
func (g guard) RoundTrip(r *http.Request) (*http.Response, error) {
	allowed := r.URL.Host == g.registry || g.policy.AllowsHost(r.URL.Host)
	if !allowed && r.URL.Scheme != "https" {
		return nil, forbiddenHostError(r.URL.Host)
	}
	if a, err := netip.ParseAddr(r.URL.Hostname()); err == nil && (a.IsLinkLocalUnicast() || !allowed && !isPublic(a.Unmap())) {
		return nil, forbiddenHostError(r.URL.Host) // checked here too, because a proxy bypasses the dialer's check
	}
	proxy, err := http.ProxyFromEnvironment(r)
	switch {
	case err != nil:
		return nil, err
	case proxy != nil: // the proxy resolves names itself, and has its own rules
		return proxyTransport.RoundTrip(r)
	case allowed:
		return allowedHostTransport.RoundTrip(r)
	}
	return publicHostTransport.RoundTrip(r)
}

func isPublic(a netip.Addr) bool {
	return a.IsGlobalUnicast() && !a.IsPrivate() && !sharedAddresses.Contains(a)
}

// newTransport returns a transport that dials only accepted addresses. It checks after name resolution, so that DNS
// cannot evade the rule.
func newTransport(accept func(netip.Addr) bool) *http.Transport {
	dialer := &net.Dialer{Timeout: dialTimeout, Control: func(_, address string, _ syscall.RawConn) error {
		if a, err := netip.ParseAddrPort(address); err != nil || !accept(a.Addr().Unmap()) {
			return forbiddenHostError(address)
		}
		return nil
	}}
	t := http.DefaultTransport.(*http.Transport).Clone()
	t.Proxy = nil
	t.DialContext = dialer.DialContext
	t.ResponseHeaderTimeout = time.Minute
	t.HTTP2 = &http.HTTP2Config{SendPingTimeout: 30 * time.Second} // a retry must not reuse a dead connection
	return t
}

func forbiddenHostError(host string) error {
	return policy.NotAllowed.Refuse("image", "the pull leads to %.100s, which is not a public HTTPS server; unless it is link-local, an operator can add its host to the tenant's image_registries", host)
}

package webhook

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"code.dny.dev/ssrf"
)

// Rules holds the operator's restrictions on webhook destinations.
type Rules struct {
	// Private allows private, shared (100.64.0.0/10) and loopback addresses. Link-local addresses stay blocked,
	// because clouds serve credentials there.
	Private bool
	// PlainHTTP allows URLs without TLS.
	PlainHTTP bool
	// Blocked lists networks that are always refused, such as the cluster's own if its addresses are public.
	Blocked []netip.Prefix
}

const (
	maxURLBytes  = 2048
	maxHostBytes = 253
)

// hostPattern matches a name whose last label starts with a letter. Some systems parse 127.1 and 0x7f000001 as addresses.
var hostPattern = regexp.MustCompile(`^(?i)([a-z0-9_-]+\.)*[a-z][a-z0-9-]*\.?$`)

// CheckURL returns an error if webhooks may not be sent to a URL. If the host is a name, its addresses are checked
// later, on every connection.
func CheckURL(text string, rules Rules) error {
	if err := rules.check(text); err != nil {
		return fmt.Errorf("validate webhook URL: %w", err)
	}
	return nil
}

func (r Rules) check(text string) error {
	if len(text) > maxURLBytes {
		return fmt.Errorf("%d bytes exceed the limit of %d", len(text), maxURLBytes)
	}
	u, err := url.Parse(text)
	if err != nil {
		return errors.Unwrap(err) // drops the URL, which may contain a token
	}
	switch {
	case u.Scheme != "https" && (u.Scheme != "http" || !r.PlainHTTP):
		return fmt.Errorf("unsupported scheme %q: use https", u.Scheme)
	case u.User != nil:
		return errors.New("must not contain a user name or a password: verify the signature instead")
	case strings.Contains(text, "#"):
		return errors.New("must not contain a fragment: remove the # and what follows")
	}
	if port, err := strconv.ParseUint(cmp.Or(u.Port(), "443"), 10, 16); err != nil || port == 0 {
		return fmt.Errorf("invalid port %s", u.Port())
	}
	return r.checkHost(u.Hostname())
}

func (r Rules) checkHost(host string) error {
	if address, err := netip.ParseAddr(host); err == nil {
		return r.checkAddress(address)
	}
	switch {
	case len(host) > maxHostBytes || !hostPattern.MatchString(host):
		return fmt.Errorf("invalid host name %q: use ASCII letters, digits, '-' and '.', or an IP address in standard notation", host)
	case !r.Private && !strings.Contains(strings.TrimSuffix(host, "."), "."):
		return fmt.Errorf("%q is an internal host name: use a public one", host)
	}
	return nil
}

// sharedAddressSpace is the range for carrier-grade NAT, which some clouds and overlay networks use too.
var sharedAddressSpace = netip.MustParsePrefix("100.64.0.0/10")

// publicOnly rejects the addresses that IANA has reserved for special purposes.
var publicOnly = ssrf.New()

// checkAddress returns an error that wraps ssrf.ErrProhibitedIP if webhooks may not be sent to the address.
func (r Rules) checkAddress(a netip.Addr) error {
	a = a.Unmap().WithZone("") // Prefix.Contains is false for any address with a zone
	if ssrf.IPv6NAT64Prefix.Contains(a) {
		// Check the IPv4 address to which a NAT64 gateway translates it.
		bytes := a.As16()
		a = netip.AddrFrom4([4]byte(bytes[12:]))
	}
	if slices.ContainsFunc(r.Blocked, func(p netip.Prefix) bool { return p.Contains(a) }) {
		return fmt.Errorf("%w: %s is in a network that is blocked for webhooks", ssrf.ErrProhibitedIP, a)
	}
	if r.Private && (a.IsPrivate() || a.IsLoopback() || sharedAddressSpace.Contains(a)) {
		return nil
	}
	return publicOnly.SafeAddr(a)
}

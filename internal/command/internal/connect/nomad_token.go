package connect

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"strconv"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/terminal"
)

// nomadToken returns NOMAD_TOKEN if GANGD_NOMAD_LOGIN enables it. The token also grants access to Nomad, so it is sent
// only to the agent that the environment names, and never in plain text over a network.
func nomadToken(t *terminal.Terminal, addressFlag string) (string, error) {
	enabled, err := strconv.ParseBool(cmp.Or(t.Getenv("GANGD_NOMAD_LOGIN"), "0"))
	if err != nil {
		return "", errors.New("GANGD_NOMAD_LOGIN must be 1 or 0")
	}
	secret := t.Getenv("NOMAD_TOKEN")
	address := cmp.Or(t.Getenv("GANGD_ADDR"), client.DefaultAddress)
	switch {
	case !enabled:
		return "", nil
	case secret == "":
		return "", errors.New(`GANGD_NOMAD_LOGIN is set, but NOMAD_TOKEN is not: run "nomad login", and export the secret ID`)
	case addressFlag != "" && addressFlag != address:
		return "", fmt.Errorf("NOMAD_TOKEN is sent only to GANGD_ADDR (%s): omit -address, or set GANGD_TOKEN", address)
	case !isConfidential(address):
		return "", fmt.Errorf("NOMAD_TOKEN is sent only over HTTPS or to loopback, not to %s: use an https:// address, or set GANGD_TOKEN", address)
	}
	return secret, nil
}

// isConfidential reports whether requests to an address are encrypted or stay on this host.
func isConfidential(address string) bool {
	if !strings.Contains(address, "://") {
		address = "http://" + address
	}
	u, err := url.Parse(address)
	if err != nil {
		return false
	}
	ip, _ := netip.ParseAddr(u.Hostname())
	return u.Scheme == "https" || u.Hostname() == "localhost" || ip.IsLoopback()
}

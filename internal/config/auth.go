package config

import (
	"fmt"
	"net"
	"net/netip"
	"strings"

	"github.com/hashicorp/hcl/v2"
)

// Auth configures authentication. Without OperatorTokenFile, every client has full access.
type Auth struct {
	// OperatorTokenFile holds the bootstrap operator token, which must be the same on all agents.
	OperatorTokenFile string
	// NodeTokens requires a token from each node. Otherwise client certificates identify the nodes.
	NodeTokens bool
	// Disabled allows a network address without OperatorTokenFile.
	Disabled bool
}

func (r *agentReader) auth(b *hcl.Block) {
	auth := &r.agent.Auth
	diagsBefore := len(r.diags)
	r.read(b.Body, []attribute{
		{name: "operator_token_file", set: nonEmptyText(&auth.OperatorTokenFile),
			doc: "A file that holds the first operator token. It must be the same on every agent, have mode 0600, and belong to the " +
				"agent's user. A replaced file takes effect without a reload. It is required unless `disabled` is true."},
		{name: "node_tokens", set: boolean(&auth.NodeTokens), def: "true",
			doc: "Requires a token from each node. If false, client certificates identify the nodes, and `tls.node_ca_file` is required."},
		{name: "disabled", set: boolean(&auth.Disabled), def: "false",
			doc: "Lets the agent use a network address [without authentication](../operate/security.md#run-without-authentication). " +
				"Whoever reaches it then has full access. It excludes `operator_token_file`."},
	})
	switch {
	case len(r.diags) > diagsBefore:
	case auth.Disabled && auth.OperatorTokenFile != "":
		r.diags = append(r.diags, newDiagnostic("disabled", b.DefRange, "Conflicting auth settings",
			"disabled = true excludes operator_token_file: remove one of them."))
	case !auth.Disabled && auth.OperatorTokenFile == "":
		r.diags = append(r.diags, newDiagnostic("operator_token_file", b.DefRange, "Missing operator_token_file",
			"Set operator_token_file to a file that holds the first operator token."))
	}
}

// requireAuth reports an error if the agent has a non-loopback address and no authentication, unless the operator has
// explicitly disabled authentication.
func (r *agentReader) requireAuth(body hcl.Body) {
	a := r.agent
	setting, address := a.NetworkAddress()
	if setting == "" || a.Auth.OperatorTokenFile != "" || a.Auth.Disabled || r.diags.HasErrors() {
		return
	}
	r.diags = append(r.diags, newDiagnostic("auth", body.MissingItemRange(), "Missing auth block", fmt.Sprintf(
		`%s is %s, so other hosts would have full access to this agent. Add auth { operator_token_file = "FILE" }. `+
			"To keep running without authentication, add auth { disabled = true }. See docs/operate/security.md#run-without-authentication.",
		setting, address)))
}

// NetworkAddress returns the first setting with an address that other hosts may reach, or "".
// An advertised address counts, because a proxy there can forward to loopback.
func (a *Agent) NetworkAddress() (setting, address string) {
	for _, s := range []struct{ name, address string }{
		{"http.address", a.HTTP.Address},
		{"link.address", a.Link.Address},
		{"http.advertise", a.HTTP.Advertise},
		{"link.advertise", a.Link.Advertise},
	} {
		if s.address != "" && !isLoopback(s.address) {
			return s.name, s.address
		}
	}
	return "", ""
}

// isLoopback reports whether a HOST:PORT address is on the loopback interface. The only host name that it accepts is
// localhost, because DNS can change after the check.
func isLoopback(address string) bool {
	host, _, _ := net.SplitHostPort(address) // an invalid address has no host
	ip, err := netip.ParseAddr(host)
	if err != nil {
		return strings.EqualFold(host, "localhost")
	}
	return ip.IsLoopback()
}

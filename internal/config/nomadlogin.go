package config

import (
	"time"

	"github.com/hashicorp/hcl/v2"

	"github.com/gangd/gangd/internal/auth"
)

const defaultLoginCacheTTL = 15 * time.Second

// nomadLogin reads the nomad_login block. It must run after the auth block has been read.
func (r *agentReader) nomadLogin(b *hcl.Block) {
	login := &r.agent.NomadLogin
	login.CacheTTL = defaultLoginCacheTTL
	r.read(b.Body,
		[]attribute{{name: "cache_ttl", set: durationBetween(&login.CacheTTL, time.Second, 10*time.Minute), def: `"15s"`,
			doc: "How long an agent relies on Nomad's answer about a token. Changes to a token, policy or role take effect within this " +
				"time."}},
		blockSchema{kind: "mapping", many: true, read: func(b *hcl.Block) { login.Mappings = append(login.Mappings, r.loginMapping(b)) },
			doc: "Gives a gangd role to the Nomad tokens that match. Set exactly one of `nomad_policy`, `nomad_role` and `management`. " +
				"The first matching block applies, and a valid token that matches none gets status 403."})
	if r.agent.Auth.OperatorTokenFile == "" {
		r.diags = append(r.diags, newDiagnostic("nomad_login", b.DefRange, "Missing auth block", "nomad_login has no effect while authentication is disabled: set auth.operator_token_file."))
	}
}

func (r *agentReader) loginMapping(b *hcl.Block) (m auth.Mapping) {
	role := string(auth.Tenant)
	scope := ""
	diagsBefore := len(r.diags)
	r.read(b.Body, []attribute{
		{name: "nomad_policy", set: nonEmptyText(&m.NomadPolicy),
			doc: "Matches tokens that have this ACL policy, directly or through a role. The policy must exist, but needs no capability."},
		{name: "nomad_role", set: nonEmptyText(&m.NomadRole), doc: "Matches tokens that have this ACL role."},
		{name: "management", set: boolean(&m.Management), def: "false", doc: "Matches management tokens, which match no other mapping."},
		{name: "role", set: oneOf(&role, string(auth.Tenant), string(auth.Viewer), string(auth.Operator)), def: `"tenant"`,
			doc: "The role that matching tokens get."},
		{name: "tenant", set: nonEmptyText(&m.Tenant), doc: "The tenant that matching tokens act as. The role `tenant` requires it."},
		{name: "scope", set: oneOf(&scope, string(auth.ScopeVideos), string(auth.ScopeGangs)), def: "both APIs",
			doc: "Restricts a tenant's tokens to the video API or to the gang API."},
	})
	m.Role = auth.Role(role)
	m.Scope = auth.Scope(scope)
	selectors := 0
	for _, set := range []bool{m.NomadPolicy != "", m.NomadRole != "", m.Management} {
		if set {
			selectors++
		}
	}
	switch err := (auth.Token{Role: m.Role, Tenant: m.Tenant, Scope: m.Scope}).Validate(); {
	case len(r.diags) > diagsBefore:
	case selectors != 1:
		r.diags = append(r.diags, newDiagnostic("mapping", b.DefRange, "Invalid mapping", "Set exactly one of nomad_policy, nomad_role and management = true."))
	case err != nil:
		r.diags = append(r.diags, newDiagnostic("mapping", b.DefRange, "Invalid mapping", err.Error()+"."))
	}
	return m
}

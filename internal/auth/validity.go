package auth

import "time"

const (
	// warnBefore is how long before its expiry a credential is reported.
	warnBefore = 14 * 24 * time.Hour
	// shortLifetime is the longest lifetime for which warnBefore does not apply. Such credentials are renewed by
	// automation, and would otherwise always be reported.
	shortLifetime = 25 * time.Hour
)

// Validity is a credential's lifetime in Unix milliseconds. Until is 0 if it does not expire.
type Validity struct {
	From  int64 `json:"from_ms,omitempty"`
	Until int64 `json:"until_ms,omitempty"`
}

// Expiring reports whether the credential should have been replaced by now. That is normally when it has less than 14
// days left. A credential that was issued for a day or less is expiring in the last quarter of its lifetime.
func (v Validity) Expiring(now time.Time) bool {
	margin := warnBefore.Milliseconds()
	if life := v.Until - v.From; life <= shortLifetime.Milliseconds() {
		margin = life / 4
	}
	return v.Until != 0 && v.Until-now.UnixMilli() < margin
}

// CredentialKind identifies the purpose of a credential. It is a metric label.
type CredentialKind string

// The credentials of an agent.
const (
	AgentCertificate CredentialKind = "agent_certificate"
	AgentCA          CredentialKind = "agent_ca"
	NodeCA           CredentialKind = "node_ca"
	ConsulToken      CredentialKind = "consul_token"
	NomadToken       CredentialKind = "nomad_token"
)

// The credentials that the leader knows of.
const (
	APIToken        CredentialKind = "api_token"
	NodeToken       CredentialKind = "node_token"
	NodeCertificate CredentialKind = "node_certificate"
	// AgentCAOnNode is a node's gangd_ca_file.
	AgentCAOnNode CredentialKind = "agent_ca_on_node"
)

// CredentialKinds lists all kinds.
func CredentialKinds() []CredentialKind {
	return []CredentialKind{AgentCertificate, AgentCA, NodeCA, ConsulToken, NomadToken, APIToken, NodeToken, NodeCertificate, AgentCAOnNode}
}

// Credential describes a certificate or token that expires. It holds no secret.
type Credential struct {
	Kind CredentialKind `json:"kind"`
	// Name is a file, a node or a token's ID.
	Name string `json:"name"`
	Validity
}

// Credential describes the token's expiry.
func (t Token) Credential() Credential {
	c := Credential{Kind: APIToken, Name: t.ID, Validity: Validity{t.Created, t.Expires}}
	if t.Name != "" {
		c.Name += " (" + t.Name + ")"
	}
	if t.Role == Node { // always warn 14 days ahead, because an expired node token takes nodes out of service
		c.Kind = NodeToken
		c.From = 0
	}
	return c
}

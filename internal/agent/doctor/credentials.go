package doctor

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/auth"
)

const (
	replaceFile = "replace the file; it is reloaded automatically"
	replaceACL  = "create a new ACL token, set it in the agent's configuration and restart the agent"
)

var credentialTexts = map[auth.CredentialKind]struct{ noun, do string }{
	auth.AgentCertificate: {"certificate", replaceFile},
	auth.AgentCA:          {"CA certificate", "add a new CA certificate to the file on all agents and nodes, then reissue the agents' certificates"},
	auth.NodeCA:           {"node CA certificate", "add a new CA certificate to the file on all agents, then reissue the nodes' certificates"},
	auth.ConsulToken:      {"Consul token", replaceACL},
	auth.NomadToken:       {"Nomad token", replaceACL},
	auth.APIToken:         {"token", "replace it with `gangd token create` if it is still needed, then `gangd token revoke` it; `gangd token list` shows all"},
	auth.NodeToken:        {"node token", "write one from `gangd token create` to the nodes' gangd_token_file, then `gangd token revoke` the old one"},
	auth.NodeCertificate:  {"certificate of node", "replace gangd_cert_file and gangd_key_file on the node; they are reloaded automatically"},
	auth.AgentCAOnNode:    {"gangd_ca_file of node", "add the new CA certificate to that file; it is reloaded automatically"},
}

func (f Facts) credentialFindings() []client.Finding {
	out := expiringFindings(f.Now, "gangd", f.Credentials)
	for _, name := range slices.Sorted(maps.Keys(f.Consul.Configs)) {
		if name != f.Agent { // f.Credentials has more recent data for this agent
			out = append(out, expiringFindings(f.Now, name, f.Consul.Configs[name].Credentials)...)
		}
	}
	return out
}

// expiringFindings returns findings for the credentials that are due for renewal. It reports each kind once, because
// thousands of node certificates may expire together.
func expiringFindings(now time.Time, where string, all []auth.Credential) (out []client.Finding) {
	for _, kind := range auth.CredentialKinds() {
		due := slices.DeleteFunc(slices.Clone(all), func(c auth.Credential) bool { return c.Kind != kind || !c.Expiring(now) })
		if len(due) == 0 {
			continue
		}
		first := slices.MinFunc(due, func(a, b auth.Credential) int { return cmp.Compare(a.Until, b.Until) })
		until := time.UnixMilli(first.Until)
		verb := "expires"
		if !now.Before(until) {
			verb = "expired"
		}
		problem := fmt.Sprintf("%s %s %s at %s", credentialTexts[kind].noun, first.Name, verb, until.UTC().Format("2006-01-02 15:04 UTC"))
		if len(due) > 1 {
			problem += fmt.Sprintf("; %d more are due for renewal", len(due)-1)
		}
		out = append(out, client.Finding{Where: where, Problem: problem, Advice: credentialTexts[kind].do})
	}
	return out
}

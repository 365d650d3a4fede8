package nodes

import "github.com/gangd/gangd/internal/auth"

// Credentials lists the certificates that the nodes in Nomad have reported.
func (r *Registry) Credentials() (out []auth.Credential) {
	for _, id := range sortedKeys(r.nodes) {
		n := r.nodes[id]
		if h := r.hostOf(n); h != nil && !n.removed && !n.view.Down {
			out = append(out,
				auth.Credential{Kind: auth.NodeCertificate, Name: r.Name(id), Validity: h.certificate},
				auth.Credential{Kind: auth.AgentCAOnNode, Name: r.Name(id), Validity: h.ca})
		}
	}
	return out
}

package doctor

import (
	"fmt"

	"github.com/gangd/gangd/gangd/client"
)

const aclGuide = "see docs/operate/install.md#consul-and-nomad-acls"

// Anonymous describes what a client without credentials can do. Such clients include tenants' jobs, which share the
// nodes' network.
type Anonymous struct {
	// ReadsConsul is true if such a client can read gangd's state.
	ReadsConsul bool
	// NomadNamespace is a namespace in which such a client can run a job, or empty.
	NomadNamespace string
}

// Warnings returns a warning for each service through which a client can bypass gangd's authentication.
func (a Anonymous) Warnings() (out []client.Finding) {
	if a.ReadsConsul {
		out = append(out, client.Finding{Where: "consul",
			Problem: "a client without a token can read gangd's state, including tenants' prompts and secrets",
			Advice:  `enable ACLs with default_policy = "deny", and give neither the anonymous nor the agents' default token access to gangd's keys; ` + aclGuide})
	}
	if a.NomadNamespace != "" {
		out = append(out, client.Finding{Where: "nomad",
			Problem: fmt.Sprintf("a client without a token can run a job in the namespace %s", a.NomadNamespace),
			Advice:  "enable ACLs, and remove submit-job from the policy named anonymous; " + aclGuide})
	}
	return out
}

package agent

import (
	"github.com/gangd/gangd/internal/agent/doctor"
	"github.com/gangd/gangd/internal/config"
)

// accessOf extracts what the doctor needs to find gaps in tenant policy.
func accessOf(cfg *config.Agent) doctor.Access {
	access := doctor.Access{Authenticated: cfg.Auth.OperatorTokenFile != "", Policy: cfg.Policy, TierPreempts: make(map[string]bool)}
	for _, tier := range cfg.Rules.Tiers {
		access.TierPreempts[tier.Name] = len(tier.Preempts) > 0
	}
	if cfg.Videos != nil {
		for _, m := range cfg.Videos.Catalog.Models {
			access.VideoTemplates = append(access.VideoTemplates, m.Template)
		}
	}
	return access
}

// isShared reports whether others besides this host's operator can reach the agent. That is so if it listens on a
// network address, or accepts Nomad ACL tokens.
func isShared(cfg *config.Agent) bool {
	setting, _ := cfg.NetworkAddress()
	return setting != "" || len(cfg.NomadLogin.Mappings) > 0
}

package agent

import (
	"github.com/gangd/gangd/internal/agent/doctor"
	"github.com/gangd/gangd/internal/config"
)

// accessOf extracts what the doctor needs to find gaps in tenant policy.
func accessOf(cfg *config.Agent) doctor.Access {
	access := doctor.Access{Authenticated: cfg.Auth.OperatorTokenFile != "", Policy: cfg.Policy, Tiers: make(map[string]bool)}
	for _, tier := range cfg.Rules.Tiers {
		access.Tiers[tier.Name] = len(tier.Preempts) > 0
	}
	if cfg.Videos != nil {
		for _, m := range cfg.Videos.Catalog.Models {
			access.VideoTemplates = append(access.VideoTemplates, m.Template)
		}
	}
	return access
}

// admitsOthers reports whether an agent is reachable from other hosts, or accepts Nomad ACL tokens.
func admitsOthers(cfg *config.Agent) bool {
	setting, _ := cfg.NetworkAddress()
	return setting != "" || len(cfg.NomadLogin.Mappings) > 0
}

package main

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/hcl/v2/hclsimple"
	"github.com/hashicorp/nomad-autoscaler/agent/config"
	"github.com/hashicorp/nomad-autoscaler/plugins"
	"github.com/hashicorp/nomad-autoscaler/sdk"
	"github.com/hashicorp/nomad-autoscaler/sdk/helper/file"
)

// policies are the enabled scaling policies in the Autoscaler's policy directory.
type policies struct {
	enabled []*sdk.ScalingPolicy
	dir     string
	// sources are the names of the apm blocks with this plugin's settings.
	sources []string
	// strategies are the names of the strategy blocks of pass-through.
	strategies []string
	// unread says why policies may be missing.
	unread error
}

// loadPolicies reads the policy directory. As in the Autoscaler, a reload keeps the first directory.
func loadPolicies(agent *config.Agent, address, firstDir string) policies {
	p := policies{dir: cmp.Or(firstDir, agent.Policy.Dir)}
	for _, apm := range agent.APMs {
		if apm.Driver == pluginName && apm.Config["address"] == address {
			p.sources = append(p.sources, apm.Name)
		}
	}
	for _, strategy := range agent.Strategies {
		if strategy.Driver == plugins.InternalStrategyPassThrough {
			p.strategies = append(p.strategies, strategy.Name)
		}
	}
	var paths []string
	paths, p.unread = file.GetFileListFromDir(p.dir, ".hcl", ".json")
	for _, path := range paths {
		var decoded sdk.FileDecodeScalingPolicies
		if err := hclsimple.DecodeFile(path, nil, &decoded); err != nil {
			p.unread = errors.Join(p.unread, err)
			continue
		}
		for _, block := range decoded.ScalingPolicies {
			if !block.Enabled || block.Doc == nil || block.Doc.Target == nil {
				continue
			}
			policy, err := translate(block, agent.Policy.DefaultCooldown)
			if err != nil {
				p.unread = errors.Join(p.unread, fmt.Errorf("%s: %w", path, err))
				continue
			}
			p.enabled = append(p.enabled, policy)
		}
	}
	return p
}

// translate adds a policy's name and cooldowns, which the SDK leaves to the Autoscaler.
func translate(block *sdk.FileDecodeScalingPolicy, defaultCooldown time.Duration) (*sdk.ScalingPolicy, error) {
	cooldown, err := time.ParseDuration(cmp.Or(block.Doc.CooldownHCL, "0s"))
	if err != nil {
		return nil, err
	}
	onScaleUp, err := time.ParseDuration(cmp.Or(block.Doc.CooldownOnScaleUpHCL, "0s"))
	if err != nil {
		return nil, err
	}
	policy := block.Translate()
	if policy.Min < 0 || policy.Min > policy.Max {
		return nil, fmt.Errorf("min of policy %q must be between 0 and its max", block.Name)
	}
	policy.ID, policy.Cooldown = block.Name, cmp.Or(cooldown, defaultCooldown)
	policy.CooldownOnScaleUp = cmp.Or(onScaleUp, policy.Cooldown)
	return policy, nil
}

// of returns the policy that queries a pool, if an actuator can apply it.
func (p policies) of(pool string) (*sdk.ScalingPolicy, error) {
	queries := func(c *sdk.ScalingPolicyCheck) bool {
		return slices.Contains(p.sources, c.Source) && strings.TrimSpace(c.Query) == pool
	}
	found := slices.DeleteFunc(slices.Clone(p.enabled), func(policy *sdk.ScalingPolicy) bool { return !slices.ContainsFunc(policy.Checks, queries) })
	if len(found) == 0 {
		return nil, errors.Join(fmt.Errorf("its policy must be in the Autoscaler's policy directory (%q)", p.dir), p.unread)
	}
	if len(found) > 1 {
		return nil, fmt.Errorf("it must have one policy, but has %q and %q", found[0].ID, found[1].ID)
	}
	if checks := found[0].Checks; len(checks) > 1 || checks[0].Strategy == nil || !slices.Contains(p.strategies, checks[0].Strategy.Name) {
		return nil, fmt.Errorf("policy %q must have one check, with the pass-through strategy", found[0].ID)
	}
	return found[0], nil
}

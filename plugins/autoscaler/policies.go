package main

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2/hclsimple"
	"github.com/hashicorp/nomad-autoscaler/agent/config"
	"github.com/hashicorp/nomad-autoscaler/sdk"
	"github.com/hashicorp/nomad-autoscaler/sdk/helper/file"
)

// policies are the scaling policies that the Autoscaler may be running.
type policies struct {
	all []*sdk.ScalingPolicy
	// sources are the names of the apm blocks with this plugin's settings.
	sources []string
	// unread says why policies may be missing. The Autoscaler skips the same files.
	unread error
	// workers is how many actions run at once. Further ones wait for up to two minutes.
	workers int
}

// loadPolicies adds the policy directory to the earlier policies, because the Autoscaler keeps running a policy's first version after a reload.
func loadPolicies(agent *config.Agent, address string, earlier policies) policies {
	p := policies{all: slices.Clone(earlier.all), workers: agent.PolicyEval.Workers[sdk.ScalingPolicyTypeCluster]}
	for _, apm := range agent.APMs {
		if apm.Driver == pluginName && apm.Config["address"] == address {
			p.sources = append(p.sources, apm.Name)
		}
	}
	var paths []string
	paths, p.unread = file.GetFileListFromDir(agent.Policy.Dir, ".hcl", ".json")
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
			policy := block.Translate()
			policy.ID = block.Name
			if !slices.ContainsFunc(p.all, func(known *sdk.ScalingPolicy) bool { return reflect.DeepEqual(known, policy) }) {
				p.all = append(p.all, policy)
			}
		}
	}
	return p
}

// of returns the policies that query a pool. There is at least one.
func (p policies) of(pool string) ([]*sdk.ScalingPolicy, error) {
	queries := func(c *sdk.ScalingPolicyCheck) bool {
		return slices.Contains(p.sources, c.Source) && strings.TrimSpace(c.Query) == pool
	}
	found := slices.DeleteFunc(slices.Clone(p.all), func(policy *sdk.ScalingPolicy) bool { return !slices.ContainsFunc(policy.Checks, queries) })
	switch {
	case len(found) > 0:
		return found, nil
	case p.unread != nil:
		return nil, fmt.Errorf("cannot find its policy: %w", p.unread)
	}
	return nil, errors.New("cannot find its policy in the Autoscaler's policy directory; restart the Autoscaler")
}

// mayQueue reports whether an action may have to wait for other policies' actions.
func (p policies) mayQueue() bool { return len(p.all) > p.workers }

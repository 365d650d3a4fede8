package main

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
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
	// versions are all that were read, by file and name. After a reload, the Autoscaler keeps running a policy's first version.
	versions map[string][]*sdk.ScalingPolicy
	// enabled are the keys of the versions that may be running.
	enabled []string
	dir     string
	// sources are the names of the apm blocks with this plugin's settings.
	sources []string
	// unread says why policies may be missing.
	unread error
	// workers is how many actions run at once. Further ones wait for up to two minutes.
	workers int
}

// loadPolicies reads the policy directory. As in the Autoscaler, a reload changes neither the directory nor the workers.
func loadPolicies(agent *config.Agent, address string, earlier policies) policies {
	p := policies{
		versions: make(map[string][]*sdk.ScalingPolicy),
		dir:      cmp.Or(earlier.dir, agent.Policy.Dir),
		workers:  cmp.Or(earlier.workers, agent.PolicyEval.Workers[sdk.ScalingPolicyTypeCluster]),
	}
	maps.Copy(p.versions, earlier.versions)
	for _, apm := range agent.APMs {
		if apm.Driver == pluginName && apm.Config["address"] == address {
			p.sources = append(p.sources, apm.Name)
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
			key, policy := path+"/"+block.Name, block.Translate()
			policy.ID = block.Name
			p.enabled = append(p.enabled, key)
			if !slices.ContainsFunc(p.versions[key], func(known *sdk.ScalingPolicy) bool { return reflect.DeepEqual(known, policy) }) {
				p.versions[key] = append(slices.Clone(p.versions[key]), policy)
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
	var found []*sdk.ScalingPolicy
	for _, key := range p.enabled {
		for _, policy := range p.versions[key] {
			if slices.ContainsFunc(policy.Checks, queries) {
				found = append(found, policy)
			}
		}
	}
	if len(found) > 0 {
		return found, nil
	}
	err := fmt.Errorf("its policy must be in the Autoscaler's policy directory (%q)", p.dir)
	if p.unread != nil {
		err = fmt.Errorf("%w: %w", err, p.unread)
	}
	return nil, err
}

// mayQueue reports whether an action may have to wait for other policies' actions.
func (p policies) mayQueue() bool { return len(p.enabled) > p.workers }

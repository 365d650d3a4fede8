package main

import (
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/hcl/v2/hclsimple"
	"github.com/hashicorp/nomad-autoscaler/agent/config"
	"github.com/hashicorp/nomad-autoscaler/plugins"
	"github.com/hashicorp/nomad-autoscaler/sdk"
	"github.com/hashicorp/nomad-autoscaler/sdk/helper/scaleutils"
	"github.com/hashicorp/nomad/api"
)

const examplesDir = "../../terraform/autoscaler"

// The test reads the example policies with the Autoscaler's decoders. It starts no target.
func TestExamplePolicies_AreValid(t *testing.T) {
	for cloud, target := range map[string]struct {
		driver   string
		required []string
	}{
		"aws":   {plugins.InternalTargetAWSASG, []string{"aws_asg_name"}},
		"gcp":   {plugins.InternalTargetGCEMIG, []string{"project", "zone", "mig_name"}},
		"azure": {plugins.InternalTargetAzureVMSS, []string{"resource_group", "vm_scale_set"}},
	} {
		t.Run(cloud, func(t *testing.T) {
			agent, err := config.LoadPaths([]string{filepath.Join(examplesDir, "agent.hcl"), filepath.Join(examplesDir, cloud, "target.hcl")})
			must(t, err)
			var file sdk.FileDecodeScalingPolicies
			must(t, hclsimple.DecodeFile(filepath.Join(examplesDir, cloud, "policies", "h100.hcl"), nil, &file))
			checkDurations(t, file.ScalingPolicies[0].Doc)
			policy := file.ScalingPolicies[0].Translate()
			must(t, policy.Validate())

			check := policy.Checks[0]
			must(t, checkKeys(findPlugin(t, agent.APMs, check.Source, pluginName).Config))
			findPlugin(t, agent.Strategies, check.Strategy.Name, plugins.InternalStrategyPassThrough)
			socket := findPlugin(t, agent.APMs, check.Source, pluginName).Config["guard_socket"]
			if got := findPlugin(t, agent.Targets, policy.Target.Name, target.driver).Config["nomad_address"]; got != "unix://"+socket {
				t.Errorf("the target bypasses the guard: its nomad_address is %q", got)
			}
			if !policy.Enabled || policy.Min != 0 || policy.Target.Config[sdk.TargetConfigKeyClass] != check.Query {
				t.Errorf("want an enabled policy from zero for node class %q, got %+v", check.Query, policy)
			}
			for _, key := range target.required {
				if policy.Target.Config[key] == "" {
					t.Errorf("the target lacks %s", key)
				}
			}
			checkNodeSelection(t, policy.Target.Config)
		})
	}
}

func findPlugin(t *testing.T, all []*config.Plugin, name, driver string) *config.Plugin {
	t.Helper()
	i := slices.IndexFunc(all, func(p *config.Plugin) bool { return p.Name == name && p.Driver == driver })
	if i < 0 {
		t.Fatalf("the agent has no plugin %q with driver %q", name, driver)
	}
	return all[i]
}

// checkDurations checks the durations of a policy. A zero cooldown would select the default of five minutes.
func checkDurations(t *testing.T, doc *sdk.FileDecodePolicyDoc) {
	t.Helper()
	for _, text := range []string{doc.CooldownHCL, doc.EvaluationIntervalHCL} {
		if d, err := time.ParseDuration(text); err != nil || d <= 0 {
			t.Errorf("%q is not a positive duration", text)
		}
	}
}

func checkNodeSelection(t *testing.T, target map[string]string) {
	t.Helper()
	if got := target[sdk.TargetConfigNodeSelectorStrategy]; got != sdk.TargetNodeSelectorStrategyEmptyIgnoreSystemJobs {
		t.Errorf("selector %q can remove busy nodes", got)
	}
	options, err := scaleutils.NewNodeFilterOptions(target)
	must(t, err)
	nodes := []*api.NodeListStub{{Status: api.NodeStatusInit}, {Status: api.NodeStatusReady, Drain: true}}
	if _, err := scaleutils.FilterNodesWithOptions(nodes, func(*api.NodeListStub) bool { return true }, options); err != nil {
		t.Errorf("a booting or draining node pauses the pool: %v", err)
	}
}

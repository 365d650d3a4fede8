package nomad

import (
	"os"
	"testing"

	"github.com/hashicorp/nomad/api"
)

// The policy in terraform/policies lets an agent open, watch and close lanes and read nodes, but grants nothing more.
func TestACLPolicy_GrantsOnlyWhatGangdNeeds(t *testing.T) {
	if testing.Short() {
		t.Skip("needs a real Nomad")
	}
	const management = "2b778dd9-f5f1-6f29-b4b4-9a5fa948757a"
	a, err := startAgent(true, "acl {\n  enabled = true\n}\n", management, func(client *api.Client) error {
		_, _, err := client.ACLTokens().BootstrapOpts(management, nil)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(a.remove)
	if err := a.awaitGPUs(); err != nil {
		t.Fatal(err)
	}
	root := openClient(t, a)
	rules, err := os.ReadFile("../../terraform/policies/gangd.nomad.policy.hcl")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := root.api.ACLPolicies().Upsert(&api.ACLPolicy{Name: "gangd", Rules: string(rules)}, nil); err != nil {
		t.Fatal(err)
	}
	token, _, err := root.api.ACLTokens().Create(&api.ACLToken{Name: "gangd", Type: "client", Policies: []string{"gangd"}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	register(t, root, newTemplate("policy", "exec sleep 600"))

	c := openClient(t, &agent{addr: a.addr, token: token.SecretID})
	testIdentifyWithACLs(t, root, c)
	w := startWatch(t, c)
	awaitEvent(w, "resync", func(r Resync) bool { return len(r.Nodes) == 1 && len(r.Templates) == 1 })
	if _, err := c.Template(t.Context(), "policy"); err != nil {
		t.Errorf("gangd's token cannot read a template: %v", err)
	}
	if _, err := c.CheckScheduler(t.Context()); err != nil {
		t.Errorf("gangd's token cannot read the scheduler's configuration: %v", err)
	}
	if err := c.tryBypass(t.Context()); err != nil {
		t.Errorf("gangd's token cannot plan a job in the pool all: %v", err)
	}
	opened := openLane(t, c, LaneRequest{Lane: "lane0policy", Template: "policy", Node: onlyNode(t, c).ID, UUIDs: gpus[:1]})
	eventually(t, "the lane runs", func() bool {
		l := findLane(t, c, opened.Job)
		return len(l.Children) == 1 && l.Children[0].Allocation != nil && l.Children[0].Allocation.ClientStatus == api.AllocClientStatusRunning
	})
	for what, try := range map[string]func() error{
		"drain a node": func() error {
			_, err := c.api.Nodes().UpdateDrain(onlyNode(t, c).ID, &api.DrainSpec{}, false, nil)
			return err
		},
		"read ACL tokens": func() error { _, _, err := c.api.ACLTokens().List(nil); return err },
		"create a namespace": func() error {
			_, err := c.api.Namespaces().Register(&api.Namespace{Name: "x"}, nil)
			return err
		},
		"read variables": func() error { _, _, err := c.api.Variables().Read("nomad/jobs", nil); return err },
		"configure the scheduler": func() error {
			_, _, err := c.api.Operator().SchedulerSetConfiguration(&api.SchedulerConfiguration{}, nil)
			return err
		},
	} {
		if try() == nil {
			t.Errorf("gangd's token can %s, want it denied", what)
		}
	}
}

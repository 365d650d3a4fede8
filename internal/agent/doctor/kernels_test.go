package doctor

import (
	"fmt"
	"slices"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

func TestIsolation_ReportsKernelsOnlyForTemplatesThatNeedMore(t *testing.T) {
	nodes := []Node{
		{Name: "new", Ready: true},
		{Name: "down", Attributes: map[string]string{gang.IsolationErrorAttribute: "needs a privilege"}},
		{Name: "weak", Ready: true, Attributes: map[string]string{gang.RunAsRiskAttribute: "processes are visible"}},
	}
	for i := range 5 {
		nodes = append(nodes, Node{Name: fmt.Sprint("old-", i), Ready: true, Attributes: map[string]string{
			gang.RunAsErrorAttribute:  "needs Linux 5.8",
			gang.EngineErrorAttribute: "needs Linux 5.14",
		}})
	}
	facts := Isolation{Nodes: nodes, Templates: map[string]TemplateAccess{"wan": {}}}
	if got := slices.Concat(facts.Findings(), facts.Warnings()); len(got) > 0 {
		t.Errorf("findings without a template that runs tenants' code = %v, want none", got)
	}

	facts.Templates["jobspec"] = TemplateAccess{Needs: gang.Isolation{TenantCode: true, RunAs: true}}
	want := client.Finding{Where: "old-0, old-1, old-2 and 2 more", Problem: "cannot run jobspec: needs Linux 5.8", Advice: supportedHosts}
	if got := facts.Findings(); len(got) != 1 || got[0] != want {
		t.Errorf("the findings are %v, want %v", got, want)
	}
	want = client.Finding{Where: "weak", Problem: "allow_weak_isolation applies to jobspec: processes are visible", Advice: supportedHosts}
	if got := facts.Warnings(); len(got) != 1 || got[0] != want {
		t.Errorf("the warnings are %v, want %v", got, want)
	}
}

package doctor

import (
	"slices"
	"testing"
)

func TestConfiguration_UnsharedStore(t *testing.T) {
	f := Facts{Consul: Consul{Leader: "a", Configs: map[string]ConfigStatus{"a": {StoreID: "1"}, "b": {StoreID: "1"}, "c": {StoreID: "2"}, "older": {}}}}
	if got := f.configFindings(); len(got) != 1 || got[0].Where != "c" {
		t.Errorf("findings = %+v, want one about agent c", got)
	}
	f.Consul.Leader = "older"
	if len(f.configFindings()) != 0 {
		t.Errorf("findings with a leader that reports no store ID = %+v, want none", f.configFindings())
	}
}

func TestConfigurationFindings(t *testing.T) {
	same := map[string]string{"tier": "1", "tenant": "1"}
	f := Facts{Consul: Consul{Leader: "a", Configs: map[string]ConfigStatus{
		"a": {Digests: same, NeedRestart: []string{"http", "tls"}},
		"b": {Digests: same, ReloadError: "agent.hcl:3: Invalid weight"},
		"c": {Digests: map[string]string{"tier": "1", "tenant": "2", "videos.model": "1"}},
		"d": {Digests: map[string]string{"tier": "2"}, Version: "newer"},
	}}}
	var got []string
	for _, finding := range f.configFindings() {
		got = append(got, finding.Where+": "+finding.Problem)
	}
	if !slices.Equal(got, []string{
		"a: changed settings need a restart: http, tls",
		"b: the last reload failed: agent.hcl:3: Invalid weight",
		"c: configuration differs from that of the leader a: tenant, videos.model",
	}) {
		t.Errorf("got %q", got)
	}
	f.Consul.Leader = ""
	if len(f.configFindings()) != 2 {
		t.Errorf("findings without a leader = %+v, want 2", f.configFindings())
	}
}

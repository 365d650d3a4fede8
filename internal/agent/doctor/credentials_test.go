package doctor

import (
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

func TestExamine_ExpiringCredentials(t *testing.T) {
	f := healthyFacts()
	f.Now = time.Date(2027, 1, 10, 12, 0, 0, 0, time.UTC)
	f.Agent = "gangd-0"
	expiringIn := func(kind auth.CredentialKind, name string, days int) auth.Credential {
		return auth.Credential{Kind: kind, Name: name, Validity: auth.Validity{Until: f.Now.AddDate(0, 0, days).UnixMilli()}}
	}
	f.Credentials = []auth.Credential{
		expiringIn(auth.AgentCertificate, "/renewed.pem", 90), expiringIn(auth.NodeCertificate, "n1", 5), expiringIn(auth.NodeCertificate, "n2", 3), expiringIn(auth.NodeCertificate, "n3", 30),
	}
	f.Consul.Configs = map[string]ConfigStatus{
		"gangd-0": {Credentials: []auth.Credential{expiringIn(auth.AgentCertificate, "/renewed.pem", 1)}},
		"gangd-1": {Credentials: []auth.Credential{expiringIn(auth.NomadToken, "abc", -1)}},
	}
	var got []string
	for _, finding := range Examine(f) {
		got = append(got, finding.Where+": "+finding.Problem)
	}
	if want := []string{
		"gangd: certificate of node n2 expires at 2027-01-13 12:00 UTC; 1 more are due for renewal",
		"gangd-1: Nomad token abc expired at 2027-01-09 12:00 UTC",
	}; !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
}

func TestExamine_EveryKindHasAdvice(t *testing.T) {
	for _, kind := range auth.CredentialKinds() {
		if credentialTexts[kind].do == "" {
			t.Errorf("no advice for the credential %s", kind)
		}
	}
	for _, check := range cluster.HealthChecks() {
		if remedies[check] == "" {
			t.Errorf("no advice for the check %s", check)
		}
	}
}

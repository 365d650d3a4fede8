package e2e

import (
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestTenants checks policy and the isolation between tenants on the production profile, with ACLs and tokens. Each
// subtest creates its own tenants, and sets policy through a reload.
func TestTenants(t *testing.T) {
	waitInQueue(t)
	c := startTenantsCluster(t)
	c.runSubtests(t,
		subtest{name: "videos are not available as gangs", run: testVideosAreNotGangs},
		subtest{name: "policy bounds a greedy tenant", run: testGreedyTenant},
		subtest{name: "the packaged policy runs the README job", run: testReadmeJobWithPackagedPolicy},
		subtest{name: "budgets and holds", run: testBudgetsAndHolds},
		subtest{name: "private lanes and load times", run: testPrivateLanesAndLoadTimes},
		subtest{name: "Nomad tokens log in", run: testNomadTokensLogIn},
		subtest{name: "secrets reach only ranks", run: testSecretsReachOnlyRanks},
		subtest{name: "isolation on the node", nodes: 1, run: testTenantsAreIsolatedOnNodes},
		subtest{name: "history and names", run: testHistoryAndNames},
		subtest{name: "the guard keeps uploads", run: testGuardKeepsUploads},
		subtest{name: "a restarted Nomad follows no links", nodes: 1, run: testNomadFollowsNoSymlinks},
	)
}

func startTenantsCluster(t *testing.T) *testCluster { return startTenantsClusterOf(t, scaled(2, 4)) }

func startTenantsClusterOf(t *testing.T, clients int) *testCluster {
	return startCluster(t, clusterOptions{basePort: 13800, clients: clients, vars: map[string]string{
		"production": "true", "log_level": "INFO", "heartbeat_grace": "20s", "lane_idle": "1m",
	}})
}

// tenant returns the cluster as a tenant uses it: commands and requests carry a new token, created with the given flags.
func (c *testCluster) tenant(name string, flags ...string) *testCluster {
	c.t.Helper()
	file := filepath.Join(c.t.TempDir(), "token")
	c.run("gangd", append([]string{"token", "create", "-tenant", name, "-out", file}, flags...)...)
	secret, err := os.ReadFile(file)
	must(c.t, err)
	as := *c
	as.env = append(slices.Clone(c.env), "GANGD_TOKEN_FILE="+file)
	as.client = http.Client{Timeout: c.client.Timeout, Transport: tokenTransport{strings.TrimSpace(string(secret)), c.anonymousTransport()}}
	return &as
}

// requireRefusal runs a gangd command, which must fail and print all of the given phrases.
func (c *testCluster) requireRefusal(args []string, phrases ...string) {
	c.t.Helper()
	out, err := c.tryRun("gangd", args...)
	if err == nil || slices.ContainsFunc(phrases, func(phrase string) bool { return !strings.Contains(out, phrase) }) {
		c.t.Errorf("gangd %s: want a refusal with %q, got:\n%s", strings.Join(args, " "), phrases, out)
	}
}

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
// part creates its own tenants, and sets policy through a reload.
func TestTenants(t *testing.T) {
	waitInQueue(t)
	c := startTenantsCluster(t)
	c.runParts(t,
		part{"videos are not available as gangs", 0, videosAreNotGangs},
		part{"policy bounds a greedy tenant", 0, greedyTenant},
		part{"the packaged policy runs the README job", 0, readmeJobWithPackagedPolicy},
		part{"budgets and holds", 0, budgetsAndHolds},
		part{"private lanes and load times", 0, privateLanesAndLoadTimes},
		part{"Nomad tokens log in", 0, nomadTokensLogIn},
		part{"secrets reach only ranks", 0, secretsReachOnlyRanks},
		part{"isolation on the node", 1, tenantsAreIsolatedOnNodes},
		part{"history and names", 0, historyAndNames},
		part{"the guard keeps uploads", 0, guardKeepsUploads},
		part{"a restarted Nomad follows no links", 1, nomadFollowsNoLinks},
	)
}

func startTenantsCluster(t *testing.T) *testCluster { return startTenantsClusterOf(t, scaled(2, 4)) }

func startTenantsClusterOf(t *testing.T, clients int) *testCluster {
	return start(t, options{base: 13800, clients: clients, vars: map[string]string{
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

// refuses runs a gangd command that must fail, and print all of the given facts.
func (c *testCluster) refuses(args []string, facts ...string) {
	c.t.Helper()
	out, err := c.tryRun("gangd", args...)
	if err == nil || slices.ContainsFunc(facts, func(fact string) bool { return !strings.Contains(out, fact) }) {
		c.t.Errorf("gangd %s: want a refusal with %q, got:\n%s", strings.Join(args, " "), facts, out)
	}
}

package e2e

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// commandPoll is the interval between repetitions of a command, so that a wait does not use a whole core.
const commandPoll = 500 * time.Millisecond

var productionPort = flag.Int("production.port", 13000, "first of the 200 ports of TestProduction's cluster")

// TestProduction runs on the production profile of terraform/dev: a current Nomad, ACLs, mutual TLS, a namespace, a
// node pool, a Consul quorum and S3. Each subtest begins and ends with an idle, healthy cluster.
func TestProduction(t *testing.T) {
	waitInQueue(t)
	volume, err := json.Marshal(map[string]string{"client-0": fmt.Sprintf("host_volume \"data\" {\n  path = %q\n}", t.TempDir())})
	must(t, err)
	proxies, links := proxyAgentLinks(t, *productionPort)
	c := startCluster(t, clusterOptions{basePort: *productionPort, clients: chaosClients, agents: chaosAgents, vars: map[string]string{
		"production": "true", "log_level": "INFO", "heartbeat_grace": "20s", "agent_link_addresses": links,
		"nodes_per_leaf": "2", "protected": "1s", "lane_idle": laneIdle.String(), "client_config": string(volume),
		"gpu_grouping": fmt.Sprintf(`{%q: "shared"}`, sharedClient),
	}})
	c.runSubtests(t,
		subtest{name: "requires credentials", run: testRequiresCredentials},
		subtest{name: "runs a gang", run: testRunsInProduction},
		subtest{name: "attributes failures", nodes: 1, run: testAttributesFailures},
		subtest{name: "reinstalled node", run: testReinstalledInWindow},
		subtest{name: "templates", run: testTemplatesInProduction},
		subtest{name: "ordinary jobs", run: testOrdinaryJobs},
		subtest{name: "leader host fails", nodes: 2, run: testLeaderHostFails},
		subtest{name: "chaos", run: func(t *testing.T, c *testCluster) { testProductionChaos(t, c, proxies) }},
	)
}

// testRequiresCredentials checks that the profile rejects anonymous clients. The other subtests would prove little otherwise.
func testRequiresCredentials(t *testing.T, c *testCluster) {
	anonymous := http.Client{Transport: c.anonymousTransport(), Timeout: waitTimeout}
	for _, name := range []string{"NOMAD_ADDR", "CONSUL_HTTP_ADDR"} {
		if resp, err := anonymous.Get(c.getenv(name) + "/v1/status/leader"); err == nil {
			resp.Body.Close()
			t.Errorf("%s responds without a client certificate: %s", name, resp.Status)
		}
	}
	_, endpoint, _ := strings.Cut(c.blobURL, "endpoint=")
	for address, want := range map[string]int{c.gangdURL + "/v1/gangs": http.StatusUnauthorized, endpoint + "/gangd": http.StatusForbidden} {
		resp, err := anonymous.Get(address)
		must(t, err)
		resp.Body.Close()
		if resp.StatusCode != want {
			t.Errorf("anonymous GET %s: %s, want %d", address, resp.Status, want)
		}
	}
	tokenless := *c
	tokenless.env = append(slices.Clone(c.env), "NOMAD_TOKEN=", "CONSUL_HTTP_TOKEN=")
	for _, command := range [][]string{{"nomad", "node", "status"}, {"consul", "kv", "get", "gangd/epoch"}} {
		if out, err := tokenless.tryRun(command[0], command[1:]...); err == nil || !strings.Contains(out, "403") {
			t.Errorf("%v without a token printed %s, want 403", command, out)
		}
	}
	agent, err := os.Stat("/proc/" + c.controlAgent("pid", "gangd-0"))
	must(t, err)
	if agent.Sys().(*syscall.Stat_t).Uid == 0 {
		t.Error("gangd runs as root")
	}
}

// testRunsInProduction runs the shipped template, unchanged, on two nodes.
func testRunsInProduction(t *testing.T, c *testCluster) {
	saved := filepath.Join(t.TempDir(), "sea.mp4")
	c.run("gangd", "submit", "-o", saved, c.writeFile("sea.hcl", gangFile("sea", shape(16, 8), briefParams)))
	var all struct{ Gangs []ganginfo.Status }
	must(t, c.get("/v1/gangs", &all))
	s := all.Gangs[slices.IndexFunc(all.Gangs, func(s ganginfo.Status) bool { return strings.HasPrefix(string(s.ID), "sea-") })]
	s = c.awaitState(s.ID, waitTimeout, gang.Succeeded)

	bucket := c.bucket()
	defer bucket.Close()
	stored, err := bucket.ReadAll(t.Context(), s.Artifact.Key)
	must(t, err)
	downloaded, err := os.ReadFile(saved)
	must(t, err)
	if len(stored) == 0 || !bytes.Equal(stored, downloaded) {
		t.Errorf("the download (%d bytes) differs from the object in S3 (%d bytes)", len(downloaded), len(stored))
	}

	template, _, err := c.nomad.Jobs().Info("ddim", nil) // read the template, because the gang's lanes may have closed already
	must(t, err)
	if len(s.Members) != 2 || *template.Namespace != "ml" || c.nomadNode("client-0").NodePool != "gpu" {
		t.Errorf("want two members in namespace ml and pool gpu, got %+v in %s", s.Members, *template.Namespace)
	}
	c.awaitIdle(laneIdle + waitTimeout)
	c.eventually(waitTimeout, "doctor finds no problem", func() string {
		if _, err := c.tryRun("gangd", "doctor"); err != nil {
			return err.Error()
		}
		return ""
	})
}

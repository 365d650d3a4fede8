package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// metric reads one series from an agent. It is 0 if absent.
func (c *testCluster) metric(agent int, series string) (value float64) {
	response, err := c.client.Get(c.addressOf(agent) + "/metrics")
	must(c.t, err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	must(c.t, err)
	if _, rest, found := strings.Cut(string(text), "\n"+series+" "); found {
		_, err = fmt.Sscan(rest, &value)
		must(c.t, err)
	}
	return value
}

// currentMetric reads a gauge of the first agent after its next periodic update. It detects updates by the counter of
// idle GPU time, so at least one GPU must be idle.
func (c *testCluster) currentMetric(series string) float64 {
	const clock = `gangd_gpu_seconds_total{use="idle"}`
	// The first change may belong to an update that is still in progress.
	for range 2 {
		before := c.metric(0, clock)
		c.eventually(waitTimeout, "the leader updates its metrics", func() string {
			return missingUnless(c.metric(0, clock) != before, "%s is still %g", clock, before)
		})
	}
	return c.metric(0, series)
}

// promServer is a Prometheus that scrapes a cluster with the shipped configuration.
type promServer struct {
	c       *testCluster
	address string
}

func (c *testCluster) monitoringFile(name string) string {
	text, err := os.ReadFile(filepath.Join(c.root, "terraform/monitoring", name))
	must(c.t, err)
	return string(text)
}

func (c *testCluster) startPrometheus(address string) promServer {
	c.run("gangd", "token", "create", "-role", "viewer", "-name", "prometheus", "-out", filepath.Join(c.dir, "prometheus.token"))
	c.writeFile("alerts.yml", c.monitoringFile("alerts.yml"))
	local := strings.NewReplacer("127.0.0.1:4750", strings.TrimPrefix(c.gangdURL, "http://"), "15s", "1s")
	config := c.writeFile("prometheus.yml", local.Replace(c.monitoringFile("prometheus.yml")))
	cmd := exec.CommandContext(c.t.Context(), "prometheus", "--config.file", config, "--web.listen-address", address,
		"--storage.tsdb.path", c.t.TempDir(), "--log.level", "warn")
	cmd.Stderr = c.t.Output()
	if err := cmd.Start(); err != nil {
		c.t.Fatalf("%v: run .tools/packages test", err)
	}
	c.t.Cleanup(func() { _ = cmd.Wait() }) // the end of the test's context kills the process
	return promServer{c, address}
}

// await waits until each query returns a number.
func (p promServer) await(queries ...string) {
	p.c.t.Helper()
	for _, query := range queries {
		p.c.eventually(waitTimeout, query, func() string { return p.describeMissingNumber(query) })
	}
}

// describeMissingNumber returns "" if a query returns a number, and otherwise describes the response.
func (p promServer) describeMissingNumber(query string) string {
	response, err := (&http.Client{Timeout: waitTimeout}).PostForm("http://"+p.address+"/api/v1/query", url.Values{"query": {query}})
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	type sample struct{ Value [2]any }
	var body struct {
		Error string
		Data  struct{ Result []sample }
	}
	err = json.NewDecoder(response.Body).Decode(&body)
	return missingUnless(slices.ContainsFunc(body.Data.Result, func(s sample) bool { return s.Value[1] != "NaN" }), "%+v, %v", body, err)
}

// dashboardQueries returns the queries of all panels and variables, as Grafana expands them.
func (c *testCluster) dashboardQueries() (queries []string) {
	var dashboard struct {
		Panels []struct {
			Type, Title string
			Collapsed   bool
			Targets     []struct{ Expr, LegendFormat string }
		}
		Templating struct {
			List []struct{ Type, Query string }
		}
	}
	variables := strings.NewReplacer("$job", "gangd", "$tier", "background", "$tenant", "watched", "$__rate_interval", "1h", "$__range", "1h",
		// A gang gets its own series only after minutes, so use its tenant's series instead.
		"gangd_gang_gpu_utilization_ratio", "gangd_busy_gpus", "{{gang}}", "{{tenant}}", "by (gang)", "by (tenant)")
	must(c.t, json.Unmarshal([]byte(variables.Replace(c.monitoringFile("dashboard.json"))), &dashboard))
	// withLabel keeps only the series that have the label, because only those without it match vector(0).
	const withLabel = "(%s) unless on (%s) vector(0)"
	inLegend := regexp.MustCompile(`\{\{(\w+)\}\}`)
	labelValues := regexp.MustCompile(`^label_values\((.*), (\w+)\)$`)
	for _, panel := range dashboard.Panels {
		if panel.Collapsed || panel.Type != "row" && len(panel.Targets) == 0 {
			c.t.Errorf("panel %q has no queries to check", panel.Title)
		}
		for _, target := range panel.Targets {
			query := target.Expr
			for _, label := range inLegend.FindAllStringSubmatch(target.LegendFormat, -1) {
				query = fmt.Sprintf(withLabel, query, label[1])
			}
			queries = append(queries, query)
		}
	}
	for _, v := range dashboard.Templating.List {
		if v.Type == "query" {
			queries = append(queries, labelValues.ReplaceAllString(v.Query, fmt.Sprintf(withLabel, "$1", "$2")))
		}
	}
	return queries
}

// alertSelectors returns the series that the alerts read. A healthy agent has no 5xx responses, so 2xx is used instead.
func (c *testCluster) alertSelectors() []string {
	rules := strings.ReplaceAll(c.monitoringFile("alerts.yml"), `"5.."`, `"2.."`)
	return regexp.MustCompile(`\b(gangd_\w+|up\b)(\{.*?\})?`).FindAllString(rules, -1)
}

// monitoringTest returns a test that runs a preemption on one node while Prometheus scrapes, and then checks the
// dashboard and the alerts against the scraped data.
func monitoringTest(address string) func(*testing.T, *testCluster) {
	return func(t *testing.T, c *testCluster) {
		t.Cleanup(c.cancelAll)
		p := c.startPrometheus(address)
		file := c.configOf("gangd-0")
		file.reload("model \"unused\" {}\npool \"spare\" {\n gpu = \"B200-180GB\"\n max = 3\n hourly_price = 50\n}")
		submit := func(tier, params string) gang.ID {
			return c.submit(gangFile("watched", shape(8, 8, `tenant = "watched"`, `tier = "`+tier+`"`, worthPreempting), params))
		}
		const labels = `{tenant="watched", tier="background"}`
		victim := c.awaitProgress(submit("background", longParams)).ID
		queued := submit("background", pacedParams(200*time.Millisecond))
		p.await("gangd_queued_gangs"+labels+" == 1", "gangd_queued_gpus"+labels+" == 8", "gangd_allocated_gpus"+labels+" == 8",
			`gangd_waiting_gangs{tenant="watched", reason="capacity"} == 1`, "sum(gangd_startable_gangs"+labels+") == 0",
			"gangd_queue_oldest_seconds"+labels+" > 0", "increase(gangd_tenant_gpu_seconds_total"+labels+"[1h]) > 0",
			`gangd_gpu_states{state="allocated"} == 8`, `gangd_gpu_states{state="unavailable"} >= 16`, `gangd_nodes{state="ready"} == 1`,
			`gangd_pool_max_nodes{pool="spare"} == 3`, "gangd_measured_gpus"+labels+" == 8")

		c.awaitState(submit("interactive", briefParams), waitTimeout, gang.Succeeded)
		c.run("gangd", "cancel", string(victim))
		c.awaitState(queued, waitTimeout, gang.Succeeded)
		p.await("gangd_preemptions_total"+labels+" >= 1", "gangd_tenant_lost_gpu_seconds_total"+labels+" > 0", "gangd_queued_gangs"+labels+" == 0",
			"sum(gangd_gangs_finished_total"+labels+") == 2", "gangd_wait_seconds_count"+labels+" >= 2", "gangd_first_step_seconds_count"+labels+" == 2")

		c.pushDDIM(healthyModel)
		defer c.run("gangd", "model", "remove", "-all", "ddim")
		c.run("gangd", "model", "rollout", "-detach", c.pushDDIM(unloadable))
		p.await("gangd_rollout_halted == 1", `ALERTS{alertname="GangdRolloutHalted"}`)

		queries, selectors := c.dashboardQueries(), c.alertSelectors()
		t.Logf("%d dashboard queries, %d alert selectors", len(queries), len(selectors))
		if len(queries) == 0 || len(selectors) == 0 {
			t.Error("nothing to check")
		}
		p.await(slices.Concat(queries, selectors)...)
		file.reload("not HCL")
		p.await(`ALERTS{alertname="GangdReloadFailed"}`)
	}
}

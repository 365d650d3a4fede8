package e2e

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/sim/report"
	"github.com/gangd/gangd/internal/sim/whatif"
)

var (
	whatIfBusy    = flag.Duration("whatif.busy", 10*time.Minute, "how long TestWhatIf keeps its cluster busy")
	whatIfHistory = flag.String("whatif.history", "", "file that receives the history of TestWhatIf")
)

const (
	whatIfPort              = 23000
	whatIfNodes, whatIfGPUs = 2, 4
	whatIfTolerance         = 0.15
)

var (
	whatIfLoads   = map[string]string{"sketch": "6s", "film": "12s"}
	whatIfTenants = []string{"lab", "studio"}
	whatIfTiers   = []string{"interactive", "production", "background"}
)

// TestWhatIf overloads a cluster with model loads and preemptions, and compares the replay of its history with the
// agent's own wait histogram and the ledger in Consul.
func TestWhatIf(t *testing.T) {
	waitInQueue(t)
	c := startCluster(t, clusterOptions{basePort: whatIfPort, clients: whatIfNodes, vars: map[string]string{
		"gpus_per_node": fmt.Sprint(whatIfGPUs), "lane_idle": "5m", "ready_timeout": "5m", "auth": "true",
	}})
	for model, load := range whatIfLoads {
		c.registerVariant(model, []string{"-load", load})
	}
	workload := busyWorkload(*whatIfBusy)
	began := time.Now()
	for _, g := range workload {
		time.Sleep(time.Until(began.Add(g.at)))
		c.submitJSON(g.request)
	}
	c.awaitAllSucceeded(len(workload), 3**whatIfBusy)
	if busy := time.Since(began); busy < *whatIfBusy {
		t.Errorf("the cluster was busy for only %s", busy)
	}
	if *whatIfHistory != "" {
		c.saveHistory(*whatIfHistory)
	}

	var waited, preemptions float64
	for _, tenant := range whatIfTenants {
		for _, tier := range whatIfTiers {
			labels := fmt.Sprintf("tenant=%q,tier=%q}", tenant, tier)
			waited += c.metric(0, "gangd_wait_seconds_sum{"+labels)
			preemptions += c.metric(0, `gangd_preemptions_total{cause="preempted",`+labels)
		}
	}
	meanWait := waited / float64(len(workload))
	_, chargedMillis := c.accounts()
	gpuSeconds := float64(chargedMillis) / 1000
	t.Logf("%d gangs in %s: mean wait %.1fs, %.0f GPU-s, %.0f preemptions\n%s", len(workload), time.Since(began).Round(time.Second),
		meanWait, gpuSeconds, preemptions, c.run("gangd", "whatif", "-nodes", "+1"))
	if preemptions == 0 {
		t.Error("no gang was preempted")
	}

	var got struct {
		Measured, Replayed whatif.Figures
		Changed            []whatif.Figures
	}
	must(t, json.Unmarshal([]byte(c.run("gangd", "whatif", "-json", "-nodes", "+1")), &got)) // fails if there is a warning
	requireNear(t, "the replayed mean wait", got.Replayed.Wait.Mean, meanWait, whatIfTolerance)
	requireNear(t, "the replayed GPU time", got.Replayed.Held, gpuSeconds, whatIfTolerance)
	requireNear(t, "the mean wait that is shown as measured", got.Measured.Wait.Mean, meanWait, 0.03)
	requireNear(t, "the GPU time that is shown as measured", got.Measured.Held, gpuSeconds, 0.01)
	if larger := got.Changed[0]; larger.GPUs != (whatIfNodes+1)*whatIfGPUs || larger.Wait.Mean >= got.Replayed.Wait.Mean {
		t.Errorf("one more node gives %d GPUs and a mean wait of %.1fs", larger.GPUs, larger.Wait.Mean)
	}
	c.user("lab")
	if out, err := c.runWithToken("lab.token", "whatif"); err == nil || !strings.Contains(out, "needs an operator or viewer token") {
		t.Errorf("a tenant got %v: %s", err, out)
	}
	// The CSV has neither checkpoints nor the time to open a lane, so it is only roughly right.
	requireNear(t, "the loading time of the exported trace", c.simulateExport().Loading, got.Measured.Loading, 0.6)
}

func requireNear(t *testing.T, what string, got, want, tolerance float64) {
	t.Helper()
	deviation := (got - want) / want
	t.Logf("%s is %.1f, against %.1f (%+.1f %%)", what, got, want, 100*deviation)
	if !(math.Abs(deviation) <= tolerance) {
		t.Errorf("%s is off by more than %.0f %%", what, 100*tolerance)
	}
}

// timedRequest is a gang with the time of its submission.
type timedRequest struct {
	at      time.Duration
	request map[string]any
}

// busyWorkload returns gangs that keep the cluster busy for at least a duration. They arrive in the first half of it.
// Drafts preempt renders, which save, and sweeps, which lose their work. Only some renders have an estimate.
func busyWorkload(busy time.Duration) []timedRequest {
	const usefulShare = 0.9 // loading, lost work and fragmentation take more than the rest
	random := rand.New(rand.NewPCG(1, 0))
	total := usefulShare * whatIfNodes * whatIfGPUs * busy.Seconds()
	var workload []timedRequest
	for work := 0.0; work < total; {
		g := map[string]any{"name": "draft", "tier": "interactive", "template": "sketch"}
		gpus := 1
		seconds := 8 + random.IntN(10)
		switch kind := random.Float64(); {
		case kind < 0.35:
			g = map[string]any{"name": "render", "tier": "production", "template": "film", "checkpoint": map[string]any{"every": "10s"}}
			gpus = 2
			seconds = 25 + random.IntN(25)
			if kind < 0.2 {
				g["estimate"] = "1m"
			}
		case kind < 0.65:
			g = map[string]any{"name": "sweep", "tier": "background", "template": "sketch"}
			seconds = 20 + random.IntN(20)
		}
		g["tenant"] = whatIfTenants[random.IntN(len(whatIfTenants))]
		g["gpus"] = gpus
		g["params"] = map[string]any{"steps": seconds, "step_ms": 1000, "frames": 2, "clips": 1, "width": 64, "height": 64}
		workload = append(workload, timedRequest{time.Duration(work / total * float64(busy) / 2), g})
		work += float64(gpus * seconds)
	}
	return workload
}

func (c *testCluster) submitJSON(request map[string]any) {
	body, err := json.Marshal(request)
	must(c.t, err)
	response, err := c.client.Post(c.gangdURL+"/v1/gangs", "application/json", bytes.NewReader(body))
	must(c.t, err)
	defer response.Body.Close()
	if reply, err := io.ReadAll(response.Body); err != nil || response.StatusCode != http.StatusCreated {
		c.t.Fatalf("submit %s: %s: %s (%v)", body, response.Status, reply, err)
	}
}

func (c *testCluster) awaitAllSucceeded(gangs int, within time.Duration) {
	c.eventually(within, "all gangs have succeeded", func() string {
		time.Sleep(2 * time.Second)
		var list client.Gangs
		must(c.t, c.get("/v1/gangs?state=succeeded&limit=1000", &list))
		return missingUnless(len(list.Gangs) == gangs, "%d of %d", len(list.Gangs), gangs)
	})
}

func (c *testCluster) saveHistory(path string) {
	response, err := c.client.Get(c.gangdURL + "/v1/usage/history")
	must(c.t, err)
	defer response.Body.Close()
	lines, err := io.ReadAll(response.Body)
	must(c.t, err)
	must(c.t, os.WriteFile(path, lines, 0o644))
}

// simulateExport runs the output of gangd usage -trace on a cluster file that declares only the nodes.
func (c *testCluster) simulateExport() report.Row {
	clusterFile := filepath.Join(c.dir, "cluster.hcl")
	traceFile := filepath.Join(c.dir, "history.csv")
	must(c.t, os.WriteFile(clusterFile, fmt.Appendf(nil, "cluster {\n node \"n\" {\n count = %d\n gpus = %d\n }\n}\n", whatIfNodes, whatIfGPUs), 0o644))
	must(c.t, os.WriteFile(traceFile, []byte(c.run("gangd", "usage", "-trace")), 0o644))
	out := c.run("gangd", "trace", "-cluster", clusterFile, "-json", traceFile)
	var reports []report.Report
	must(c.t, json.Unmarshal([]byte(out[strings.Index(out, "["):]), &reports)) // the JSON follows any notes
	return reports[0].All
}

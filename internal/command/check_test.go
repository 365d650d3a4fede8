package command

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/check"
	"github.com/gangd/gangd/internal/command/internal/commandtest"
	"github.com/gangd/gangd/internal/command/internal/exit"
)

// checkAgent is an agent whose gangs end immediately. GPU 1 of gpu-2 computes wrong results, and gpu-4 is unreachable
// from other nodes.
type checkAgent struct {
	refusal *client.ErrorDetail
	// onPoll is called when a gang is polled. If it is set, no gang starts.
	onPoll func()
	// crashReason, if set, is why every gang fails.
	crashReason string

	mu      sync.Mutex
	gangs   map[string]*client.Gang
	results map[string]string
}

func checkCluster() (c client.Cluster) {
	c.Levels = []string{"leaf"}
	for i := 1; i <= 6; i++ {
		n := client.NodeStatus{ID: fmt.Sprint("id-", i), Name: fmt.Sprint("gpu-", i), State: "ready", Domains: []string{fmt.Sprint("l", i/4)}}
		n.Versions = client.NodeVersions{Nomad: "1.11.3", Kernel: "6.8.0", Driver: "570.86"}
		for j := range 2 {
			n.GPUs = append(n.GPUs, client.GPUStatus{Index: j, NUMA: j, UUID: fmt.Sprintf("GPU-%d%d", i, j), Model: "H100-80GB", Healthy: true})
		}
		c.Nodes = append(c.Nodes, n)
	}
	c.Nodes[4].GPUs[1].Healthy = false
	c.Nodes[4].GPUs[1].Reason = "XID 79"
	c.Nodes[5].State = "draining"
	return c
}

func (a *checkAgent) accept(req client.GangRequest) client.Gang {
	g := &client.Gang{ID: fmt.Sprint(req.Name, "-", len(a.gangs)), State: client.Succeeded}
	a.gangs[g.ID] = g
	var gpus []string
	for j := range req.GPUsPerNode {
		uuid := fmt.Sprintf("GPU-%s%d", req.Nodes[0][4:], j)
		verdict := fmt.Sprintf(`"tflops":%d`, 690+j)
		if uuid == "GPU-21" {
			verdict = `"failure":{"test":"compute","message":"bfloat16 matmul: 3 of 16777216 values are wrong"}`
		}
		gpus = append(gpus, fmt.Sprintf(`{"uuid":%q,%s}`, uuid, verdict))
	}
	result := fmt.Sprintf(`{"device":"cuda","versions":{"driver":"570.86"},"gpus":[%s],"all_reduce":{"ranks":%d,"gb_per_second":370,"network":"IB"}}`,
		strings.Join(gpus, ","), req.GPUs)
	a.results[g.ID] = result
	g.Artifact = &client.Artifact{SHA256: fmt.Sprintf("%x", sha256.Sum256([]byte(result))), Bytes: int64(len(result))}
	switch {
	case a.onPoll != nil:
		g.State = client.Queued
	case a.crashReason != "":
		g.State = client.Failed
		g.Why = a.crashReason
	case req.Name == "check-pair" && slices.Contains(req.Nodes, "gpu-4"):
		g.State = client.Failed
		g.Why = "rank 1: check_connect: cannot connect to 10.0.0.4:40001 within 30 s: timed out"
	}
	return *g
}

func (a *checkAgent) start(t *testing.T) string {
	a.gangs = make(map[string]*client.Gang)
	a.results = make(map[string]string)
	mux := http.NewServeMux()
	handle := func(pattern string, respond func(http.ResponseWriter, *http.Request) any) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			a.mu.Lock()
			defer a.mu.Unlock()
			body, _ := json.Marshal(respond(w, r))
			_, _ = w.Write(body)
		})
	}
	handle("GET /v1/cluster", func(http.ResponseWriter, *http.Request) any { return checkCluster() })
	handle("POST /v1/gangs", func(w http.ResponseWriter, r *http.Request) any {
		var reqs []client.GangRequest
		if err := json.NewDecoder(r.Body).Decode(&reqs); err != nil || a.refusal != nil {
			w.WriteHeader(http.StatusUnprocessableEntity)
			return map[string]any{"error": a.refusal}
		}
		return client.Gangs{Gangs: []client.Gang{a.accept(reqs[0])}}
	})
	handle("GET /v1/gangs/{id}", func(_ http.ResponseWriter, r *http.Request) any { a.onPoll(); return a.gangs[r.PathValue("id")] })
	handle("GET /v1/gangs/{id}/artifact", func(_ http.ResponseWriter, r *http.Request) any {
		return json.RawMessage(a.results[r.PathValue("id")])
	})
	handle("POST /v1/gangs/{id}/cancel", func(_ http.ResponseWriter, r *http.Request) any {
		a.gangs[r.PathValue("id")].State = client.Cancelled
		return a.gangs[r.PathValue("id")]
	})
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	return server.URL
}

func TestCheck_Output(t *testing.T) {
	var all strings.Builder
	for _, c := range []struct {
		args    string
		refusal *client.ErrorDetail
	}{
		{args: ""},
		{args: "-node gpu-1 -node gpu-3"},
		{args: "-node gpu-6"},
		{args: "-domain leaf=l9"},
		{"-domain leaf=l0", &client.ErrorDetail{Code: client.CodeRefused, Param: new("template"), Message: `Nomad has no job "gangd-check"`}},
		{"-node gpu-1", &client.ErrorDetail{Code: client.CodeRefused, Refusal: "not_allowed", Message: "the tenant may not use this template"}},
	} {
		s := session{args: strings.Fields("check -report= " + c.args), address: (&checkAgent{refusal: c.refusal}).start(t)}
		code, out, errOut := runCLI(t.Context(), s)
		all.WriteString(transcript(s, code, out, errOut) + "\n")
	}
	commandtest.CompareGolden(t, "check", all.String())
}

func TestCheck_ReportEqualsJSONOutput(t *testing.T) {
	path := filepath.Join(t.TempDir(), "report.json")
	code, out, _ := runCLI(t.Context(), session{args: []string{"check", "-json", "-report", path}, address: new(checkAgent).start(t)})
	written, _ := os.ReadFile(path)
	var report check.Report
	if err := json.Unmarshal(written, &report); err != nil || code != exit.Refused || out != string(written) || len(report.Findings) != 3 {
		t.Errorf("exit %d, %v:\n%s\n%s", code, err, out, written)
	}
}

func TestCheck_InterruptCancelsGangs(t *testing.T) {
	ctx, interrupt := context.WithCancel(t.Context())
	agent := &checkAgent{onPoll: interrupt}
	if code, _, errOut := runCLI(ctx, session{args: []string{"check", "-report="}, address: agent.start(t)}); code != exit.Interrupted {
		t.Errorf("exit %d: %s", code, errOut)
	}
	agent.mu.Lock()
	defer agent.mu.Unlock()
	for _, g := range agent.gangs {
		if g.State != client.Cancelled {
			t.Errorf("after the interrupt, gang %s is %s, want cancelled", g.ID, g.State)
		}
	}
}

func TestCheck_RefusesAMissingReportDirectoryFirst(t *testing.T) {
	args := []string{"check", "-report", filepath.Join(t.TempDir(), "missing/report.json")}
	if code, out, errOut := runCLI(t.Context(), session{args: args, address: new(checkAgent).start(t)}); code != exit.Usage || out != "" || !strings.Contains(errOut, "-report") {
		t.Errorf("exit %d\n%s%s", code, out, errOut)
	}
}

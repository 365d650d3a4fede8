package e2e

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	consulapi "github.com/hashicorp/consul/api"

	"github.com/gangd/gangd/internal/coordinator/ledger"
	"github.com/gangd/gangd/internal/coordinator/writeset"
	"github.com/gangd/gangd/internal/gang"
)

// BenchmarkUsage times reports over 13 months in which 200 tenants use 3 models with 5 submitters each, every day.
func BenchmarkUsage(b *testing.B) {
	c := startCluster(b, clusterOptions{basePort: 5600, clients: 1})
	c.storeUsageHistory()
	c.restartAgentWith("")
	agent := c.agentPID("gangd-0")
	// This process's CPU time includes that of the commands that it has run.
	cpuMillis := func() float64 { return 1000 * (cpuSeconds(nil, agent) + cpuSeconds(nil, os.Getpid())) }
	measure := func(name string, request func(*testing.B)) {
		b.Run(name, func(b *testing.B) {
			before := cpuMillis()
			for b.Loop() {
				request(b)
			}
			b.ReportMetric((cpuMillis()-before)/float64(b.N), "cpu-ms/op")
		})
	}
	for _, report := range []struct{ name, query, options string }{
		{"tenant", "period=all&by=tenant", "-since 400d"},
		{"month", "", ""},
		{"submitter", "by=tenant,submitter", "-since 400d -period month -by tenant,submitter"},
		{"day", "period=day&by=tenant", "-since 400d -period day"},
	} {
		measure(report.name+"/API", func(b *testing.B) {
			resp, err := c.client.Get(c.gangdURL + "/v1/usage/gpu?" + report.query)
			must(b, err)
			defer resp.Body.Close()
			_, err = io.Copy(io.Discard, resp.Body)
			if err != nil || resp.StatusCode != http.StatusOK {
				b.Fatal(resp.Status, err)
			}
		})
		measure(report.name+"/CLI", func(b *testing.B) {
			if out := c.run("gangd", strings.Fields("usage "+report.options)...); !strings.Contains(out, "tenant-199") {
				b.Fatalf("the report lacks a tenant: %.1000s", out)
			}
		})
	}
}

func (c *testCluster) storeUsageHistory() {
	now := time.Now()
	from := now.AddDate(0, -13, 0)
	writes := new(writeset.Set)
	history := ledger.New(writes, time.Hour)
	for i := range 200 * 3 * 5 {
		key := gang.UsageKey{Tenant: fmt.Sprint("tenant-", i%200), Tier: "production", Model: fmt.Sprint("model-", i/200%3), User: fmt.Sprint("user-", i/600)}
		work := gang.Work{From: gang.Millis(from), Until: gang.Millis(now)}
		history.Charge(ledger.Use{UsageKey: key, GPUs: 4, From: from, Until: now, Work: work, WorkKnown: true, GPUHourPrice: 2})
	}
	var operations consulapi.TxnOps
	for _, record := range writes.Take() {
		for _, change := range record.Changes() {
			operations = append(operations, &consulapi.TxnOp{KV: &consulapi.KVTxnOp{Verb: consulapi.KVSet, Key: "gangd/" + change.Key, Value: change.Value}})
		}
	}
	for chunk := range slices.Chunk(operations, gang.MaxBatch) {
		ok, response, _, err := c.consul().Txn().Txn(chunk, nil)
		must(c.t, err)
		if !ok {
			c.t.Fatalf("Consul refused the records: %+v", response.Errors)
		}
	}
}

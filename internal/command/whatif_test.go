package command

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/gangd/gangd/internal/api"
	"github.com/gangd/gangd/internal/command/internal/commandtest"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/history"
	"github.com/gangd/gangd/internal/sim/report"
)

// pastCluster serves a cluster's history. It implements api.Reports and api.Archive.
type pastCluster struct {
	testReports
	setup                history.Setup
	finished, unfinished []ganginfo.Status
}

func (c *pastCluster) Setup(context.Context) (history.Setup, error)        { return c.setup, nil }
func (c *pastCluster) Finished(context.Context) ([]ganginfo.Status, error) { return c.finished, nil }
func (c *pastCluster) Unfinished(context.Context) ([]ganginfo.Status, error) {
	return c.unfinished, nil
}

func (*pastCluster) Scan(context.Context, func(time.Time) bool, func(ganginfo.Status) error) error {
	return nil
}

func (c *pastCluster) serve(t testing.TB, archive api.Archive) session {
	s, err := api.New(api.Options{Scheduler: new(fakeScheduler), Reports: c, Archive: archive, Registry: prometheus.NewRegistry(), Log: hclog.NewNullLogger()})
	if err != nil {
		t.Fatal(err)
	}
	server := httptest.NewServer(s.Handler())
	t.Cleanup(server.Close)
	return session{address: server.URL}
}

// newPastCluster returns eight-GPU nodes without gangs. The model wan has been learned to load in 59 seconds.
func newPastCluster(t testing.TB, nodes int) *pastCluster {
	s, err := config.ParseScenario("cluster.hcl", fmt.Appendf(nil, "cluster {\n node \"n\" { count = %d }\n}\n", nodes))
	if err != nil {
		t.Fatal(err)
	}
	s.UseAgentDefaults()
	s.Rules.ConfirmsStarts = true
	c := &pastCluster{setup: history.Setup{Now: commandtest.Now, Rules: s.Rules, LaneIdle: *s.LaneIdle, Loads: map[string]time.Duration{"wan": 59 * time.Second}}}
	for _, n := range s.Nodes {
		c.setup.Nodes = append(c.setup.Nodes, history.Node{Spec: n})
	}
	return c
}

// pastGang returns a gang of one node that succeeded in its first attempt.
func pastGang(seq int, spec gang.Spec, accepted time.Time, wait, startup, run time.Duration) ganginfo.Status {
	decided := accepted.Add(wait)
	times := gang.Times{Decided: gang.Millis(decided), Started: gang.Millis(decided.Add(startup)), Ended: gang.Millis(decided.Add(startup + run))}
	times.Stepped = times.Started
	if startup > 0 {
		times.Dispatched = times.Decided
	}
	return ganginfo.Status{Spec: &spec, Record: gang.Record{
		ID: gang.ID(fmt.Sprintf("clip-%08d", seq)), Seq: uint64(accepted.UnixMicro()) + uint64(seq), State: gang.Succeeded, Accepted: gang.Millis(accepted),
		Tenant: spec.Tenant, Tier: spec.Tier, Template: spec.Template, GPUs: spec.GPUs, PerNode: spec.GPUs, Times: times,
		RunMillis: run.Milliseconds(), GPUMillis: int64(spec.GPUs) * (startup + run).Milliseconds(), Attempt: 1,
		Attempts: []gang.Attempt{{N: 1, Decided: times.Decided, Started: times.Started, Ended: times.Ended, Members: []gang.AttemptMember{{Node: "n-0"}}}},
	}}
}

// threeClips returns one node that ran three gangs of ten minutes in turn. The first took a minute to start.
func threeClips(t *testing.T) *pastCluster {
	c := newPastCluster(t, 1)
	accepted := commandtest.Now.Add(-time.Hour)
	lab := gang.Spec{Template: "wan", Model: "wan", Tenant: "lab", Tier: "production", GPUs: 8, GPUsPerNode: 8}
	studio := lab
	studio.Tenant = "studio"
	studio.Tier = "background"
	c.finished = []ganginfo.Status{
		pastGang(1, lab, accepted, 0, time.Minute, 10*time.Minute),
		pastGang(2, lab, accepted, 11*time.Minute, 0, 10*time.Minute),
		pastGang(3, studio, accepted, 21*time.Minute, 0, 10*time.Minute),
	}
	return c
}

func TestWhatIf(t *testing.T) {
	c := threeClips(t)
	s := c.serve(t, c)
	s.stdin = `tenant "studio" { max_gpus = 4 }`
	compareSession(t, "whatif", s, "whatif -nodes +1 -nodes +2:H100", "whatif -since 45m", "whatif -config -", "whatif -since 1m",
		"whatif -nodes 4", "whatif -nodes -1", "whatif -nodes +1:A100", "whatif -config testdata/trace-cluster.hcl", "whatif +4", "whatif -since 2030-01-01")
}

func TestWhatIf_WarnsOfUnknownLoadTimesAndOfAMismatch(t *testing.T) {
	c := threeClips(t)
	s := c.serve(t, c)
	s.args = []string{"whatif"}
	pending := gang.Record{ID: "new-00000004", State: gang.Queued, Template: "ltx", Tenant: "lab", Tier: "production", GPUs: 8, Accepted: gang.Millis(commandtest.Now.Add(-time.Hour))}
	c.unfinished = []ganginfo.Status{{Record: pending}}
	code, _, warnings := runCLI(t.Context(), s)
	if code != exit.OK || !strings.Contains(warnings, "too low: ltx.") || !strings.Contains(warnings, "does not match what was measured") {
		t.Errorf("exit %d: %s", code, warnings)
	}
}

// countedArchive has a number of gangs, and notes whether they were read.
type countedArchive struct {
	gangs   int
	scanned atomic.Bool
}

func (a *countedArchive) Count(context.Context, func(time.Time) bool, int) (int, error) {
	return a.gangs, nil
}

func (a *countedArchive) Scan(context.Context, func(time.Time) bool, func(ganginfo.Status) error) error {
	a.scanned.Store(true)
	return nil
}

func TestWhatIf_RefusesTooManyGangsBeforeReadingThem(t *testing.T) {
	for gangs, wantRefusal := range map[int]bool{200_000: false, 200_001: true} {
		c := threeClips(t)
		archive := &countedArchive{gangs: gangs - len(c.finished)}
		s := c.serve(t, archive)
		s.args = []string{"whatif"}
		code, _, errOut := runCLI(t.Context(), s)
		refused := code == exit.Refused && strings.Contains(errOut, "shorter -since")
		if refused != wantRefusal || archive.scanned.Load() == wantRefusal {
			t.Errorf("%d gangs: exit %d, archive read: %t: %s", gangs, code, archive.scanned.Load(), errOut)
		}
	}
}

// The export carries the learned load times, and the simulation warns of a model that has none.
func TestTrace_ReplayOfTheExportIncludesLoading(t *testing.T) {
	c := threeClips(t)
	c.finished = c.finished[:1]
	export := c.serve(t, c)
	export.args = []string{"usage", "-trace"}
	replay := func() (loading float64, notes string) {
		_, csv, _ := runCLI(t.Context(), export)
		_, out, notes := runCLI(t.Context(), session{args: strings.Fields("trace -json -cluster testdata/trace-cluster.hcl -"), stdin: csv})
		var reports []report.Report
		if err := json.Unmarshal([]byte(out), &reports); err != nil {
			t.Fatal(err, notes)
		}
		return reports[0].All.Loading, notes
	}
	if loading, notes := replay(); loading != 8*60 || strings.Contains(notes, "load time") {
		t.Errorf("loading took %g GPU-s, want 480: %s", loading, notes)
	}
	clear(c.setup.Loads)
	if _, notes := replay(); !strings.Contains(notes, "no known load time") {
		t.Errorf("no warning about the unknown load time: %s", notes)
	}
}

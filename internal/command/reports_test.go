package command

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api"
	"github.com/gangd/gangd/internal/command/internal/commandtest"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/coordinator/ledger"
	"github.com/gangd/gangd/internal/coordinator/writeset"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/history"
)

// formulaTenant is a valid name that a spreadsheet would evaluate.
const formulaTenant = "-A1/2"

// testReports implements api.Reports and api.Archive.
type testReports struct{ api.Runs }

func (testReports) StoredBytes(context.Context) (map[string]int64, error) {
	return map[string]int64{"acme": 3 << 30, "other": 1500}, nil
}

func (testReports) Usage(_ context.Context, q ganginfo.UsageQuery) (ganginfo.UsageReport, error) {
	now := commandtest.Epoch
	l := ledger.New(new(writeset.Set), time.Hour)
	l.Restore([]*gang.Account{{Tenant: "acme", GPUMillis: 90_000_000}}, nil)
	use := func(key gang.UsageKey, from, until time.Time) ledger.Use {
		work := gang.Work{From: gang.Millis(from.Add(30 * time.Minute)), Until: gang.Millis(until)}
		return ledger.Use{UsageKey: key, GPUs: 8, From: from, Until: until, Work: work, WorkKnown: true, GPUHourPrice: 2.5}
	}
	upgrade := now.AddDate(0, 0, -9)
	key := gang.UsageKey{Tenant: "acme", Tier: "production", Model: "wan"}
	beforeUpgrade := use(key, now.AddDate(0, 0, -14), upgrade)
	beforeUpgrade.WorkKnown = false
	l.Charge(beforeUpgrade)
	l.SampleCapacity(upgrade, ledger.GPUCount{GPUs: 24, Unavailable: 1}, func() []ledger.Use { return nil })

	key.Submitter = "ci"
	key.User = "ada@laptop"
	l.Charge(use(key, upgrade, now))
	l.RecordLoss(key, gang.Loss{GPUs: 8, Work: gang.Work{From: gang.Millis(now.Add(-6 * time.Hour)), Until: gang.Millis(now)}})
	running := use(gang.UsageKey{Tenant: formulaTenant, Tier: "production", Model: "1e5", User: "=bo@desk"}, now.Add(-48*time.Hour), now)
	running.GPUHourPrice = 0
	return l.Snapshot(now, []ledger.Use{running}).Report(q)
}

func (testReports) Setup(context.Context) (history.Setup, error) { return history.Setup{}, nil }

func (testReports) Unfinished(context.Context) ([]ganginfo.Status, error) { return nil, nil }

func (testReports) Finished(context.Context) ([]ganginfo.Status, error) { return testGangs()[3:], nil }

func (testReports) Scan(_ context.Context, _ func(time.Time) bool, visit func(ganginfo.Status) error) error {
	g := runningGang()
	g.Tenant = formulaTenant
	g.RunMillis = 1234
	return visit(g)
}

func (testReports) Count(context.Context, func(time.Time) bool, int) (int, error) { return 1, nil }

func (testReports) Plan(_ context.Context, specs []gang.Spec) (client.Plan, error) {
	if specs[0].GPUs > 16 {
		return client.Plan{}, gang.NameRefused(specs[0].Name, gang.RefuseField("gpus", "the cluster has 16"))
	}
	p := client.Plan{At: commandtest.MillisAfter(0), CutOff: commandtest.MillisAfter(time.Hour)}
	for i := range specs[0].Count() {
		starts := time.Duration(i) * time.Minute
		p.Gangs = append(p.Gangs, client.PlannedGang{Name: fmt.Sprintf("sea[%d]", i), GPUs: specs[0].GPUs, Starts: commandtest.MillisAfter(starts), Ends: commandtest.MillisAfter(starts + time.Minute), Members: testLanes("")})
	}
	p.Gangs[0].Victims = []client.Victim{{ID: "dune-5m5m5m5m", Tenant: "acme", Tier: "background", GPUs: 16, ShrinksTo: 8, Mode: "graceful", At: p.At}}
	p.Gangs = append(p.Gangs, client.PlannedGang{Name: "cut", GPUs: 1, Code: client.WaitDependency, Reason: "waiting for its dependencies", Downloads: true})
	return p, nil
}

func TestUsage(t *testing.T) {
	compareSession(t, "usage", session{address: startAgent(t, &fakeScheduler{})},
		"usage", "usage -csv", "usage -json -by none -period all -tier production", "usage -from 2026-03-13 -to 2026-03-13 -period day -by tenant",
		"usage -to 2026-01", "usage -from 03/04/2026", "usage -from 2026-04 -to 2026-03", "usage -by node", "usage -trace")
}

func TestUsage_Since(t *testing.T) {
	compareSession(t, "usage-since", session{address: startAgent(t, &fakeScheduler{})},
		"usage -since 7d", "usage -since 1w -by submitter", "usage -since 12h -period day -by none", "usage -since 2026-03-01 -tenant acme",
		"usage -since 7d -by submitter -csv", "usage -since 7d -json", "usage -since 7d -from 2026-03", "usage -since yesterday")
}

func TestTrace_ReadsTheUsageExport(t *testing.T) {
	_, exported, _ := runCLI(t.Context(), session{args: []string{"usage", "-trace"}, address: startAgent(t, &fakeScheduler{})})
	code, _, notes := runCLI(t.Context(), session{args: strings.Fields("trace -cluster testdata/trace-cluster.hcl -"), stdin: exported})
	if code != exit.OK || !strings.Contains(notes, "Read 2 jobs.") || !strings.Contains(notes, "to "+formulaTenant+".") {
		t.Errorf("exit %d: %s", code, notes)
	}
}

const variableHCL = `variable "gpus" {
  type = number
}
gang "sea" {
  template = "ddim"
  gpus     = var.gpus
  array    = "0-11"
}
`

func TestPlan(t *testing.T) {
	compareSession(t, "plan", session{address: startAgent(t, &fakeScheduler{}), stdin: variableHCL}, "plan -var gpus=16 -", "plan -var gpus=32 -")
}

func TestValidate(t *testing.T) {
	s := session{address: "unused", stdin: variableHCL}
	compareSession(t, "validate", s,
		"validate -var gpus=8 - testdata/valid-agent.hcl", "validate -", "validate -var gpus=0 -", "validate -var gpus=many -",
		"validate -var-file none.hcl -", "validate testdata/agent.hcl", "validate none.hcl", "validate ../../jobspecs/pipeline")
	s.stdin = strings.Repeat(testGangHCL, 51)
	compareSession(t, "validate-too-many", s, "validate -")
}

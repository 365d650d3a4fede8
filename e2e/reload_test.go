package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// agentFile is the configuration file of a running agent.
type agentFile struct {
	c                     *testCluster
	agent, path, original string
}

// configOf returns an agent's file, which is restored and reloaded when the test ends.
func (c *testCluster) configOf(agent string) agentFile {
	path := filepath.Join(c.dir, agent, "agent.hcl")
	text, err := os.ReadFile(path)
	must(c.t, err)
	f := agentFile{c, agent, path, string(text)}
	c.t.Cleanup(func() { f.reload("") })
	return f
}

// reload rewrites the file from the original, with extra blocks and with pairs of old and new text replaced. It then
// sends SIGHUP, and waits until the agent has logged the outcome.
func (f agentFile) reload(blocks string, replacements ...string) {
	t := f.c.t
	t.Helper()
	reloads := func() int {
		log, err := os.ReadFile(filepath.Join(f.c.dir, "logs", f.agent+".log"))
		must(t, err)
		return strings.Count(string(log), "reloaded the configuration") + strings.Count(string(log), "reload failed")
	}
	before := reloads()
	must(t, os.WriteFile(f.path, []byte(strings.NewReplacer(replacements...).Replace(f.original)+"\n"+blocks+"\n"), 0o644))
	pid, err := strconv.Atoi(f.c.controlAgent("pid", f.agent))
	must(t, err)
	must(t, syscall.Kill(pid, syscall.SIGHUP))
	f.c.eventually(waitTimeout, f.agent+" reloads", func() string { return missingUnless(reloads() > before, "nothing is logged") })
}

// missingUnless returns a result for the callback of eventually: "" if done is true, and otherwise the formatted
// description of what is missing.
func missingUnless(done bool, format string, args ...any) string {
	if done {
		return ""
	}
	return fmt.Sprintf(format, args...)
}

// awaitFindingCount waits until exactly count of doctor's findings contain the text.
func (c *testCluster) awaitFindingCount(count int, text string) {
	c.t.Helper()
	c.eventually(waitTimeout, fmt.Sprintf("doctor reports %q %d times", text, count), func() string {
		var report client.Report
		err := c.get("/v1/doctor", &report)
		return missingUnless(err == nil && strings.Count(fmt.Sprint(report.Findings), text) == count, "%+v, %v", report, err)
	})
}

func (c *testCluster) tenantShare(name string) (share client.TenantShare, err error) {
	var shares client.Shares
	err = c.get("/v1/shares", &shares)
	if i := slices.IndexFunc(shares.Tenants, func(t client.TenantShare) bool { return t.Name == name }); i >= 0 {
		share = shares.Tenants[i]
	}
	return share, err
}

func quotaBlock(gpus int) string { return fmt.Sprintf(`tenant "capped" { max_gpus = %d }`, gpus) }

// submitSteadily keeps a few short gangs in flight until stop is called. stop returns all submitted gangs.
func (c *testCluster) submitSteadily(tenant string) (stop func() []gang.ID) {
	api := c.clientAs("operator.token")
	done := make(chan struct{})
	accepted := make([][]gang.ID, 3)
	var workers sync.WaitGroup
	for i := range accepted {
		workers.Go(func() {
			for {
				out, err := api.SubmitFile(c.t.Context(), []byte(gangFile("steady", shape(1, 1, fmt.Sprintf("tenant = %q", tenant)), briefParams)))
				if err != nil {
					c.t.Errorf("submit during a reload: %v", err)
					return
				}
				accepted[i] = append(accepted[i], gang.ID(out.Gangs[0].ID))
				if err := awaitGang(c.t, api, out.Gangs[0].ID); err != nil {
					c.t.Errorf("follow a gang during a reload: %v", err)
					return
				}
				select {
				case <-done:
					return
				case <-time.After(10 * time.Millisecond):
				}
			}
		})
	}
	return sync.OnceValue(func() []gang.ID {
		close(done)
		workers.Wait()
		return slices.Concat(accepted...)
	})
}

func awaitGang(t testing.TB, api *client.Client, id string) error {
	ctx, cancel := context.WithTimeout(t.Context(), 2*waitTimeout)
	defer cancel()
	_, err := api.Wait(ctx, id)
	return err
}

// testReloadUnderLoad changes a quota while another tenant keeps submitting. The cluster's cleanup replays the
// recording across these reloads.
func testReloadUnderLoad(t *testing.T, c *testCluster) {
	t.Cleanup(c.cancelAll)
	file := c.configOf("gangd-0")
	stop := c.submitSteadily("steady")
	defer stop()
	capped := func(params string) gang.ID {
		return c.submit(gangFile("capped", shape(1, 1, `tenant = "capped"`), params))
	}
	awaitQuotaWait := func(id gang.ID) {
		t.Helper()
		c.eventually(waitTimeout, "the gang waits for its quota", func() string {
			s := c.status(id)
			return missingUnless(s.Code == client.WaitQuota, "the gang is %s: %s", s.State, s.Reason)
		})
	}

	file.reload(quotaBlock(1))
	first, second := capped(longParams), capped(longParams)
	awaitQuotaWait(second)

	file.reload(quotaBlock(2) + "\n" + `tenant "typo" { weight = "heavy" }`)
	c.awaitFindingCount(1, "Invalid weight")
	awaitQuotaWait(second)

	file.reload(quotaBlock(2) + "\nlog_json = true")
	c.awaitState(first, waitTimeout, gang.Running)
	c.awaitState(second, waitTimeout, gang.Running)
	c.awaitFindingCount(1, "need a restart: log_json")
	c.awaitFindingCount(0, "reload failed")

	file.reload(quotaBlock(1))
	third := capped(briefParams)
	awaitQuotaWait(third)
	for _, id := range []gang.ID{first, second} {
		c.awaitState(id, waitTimeout, gang.Running) // they keep running above the lowered quota
	}
	c.run("gangd", "cancel", string(first))
	c.run("gangd", "cancel", string(second))
	c.awaitState(third, waitTimeout, gang.Succeeded)

	steady := stop()
	for _, id := range steady {
		c.awaitState(id, waitTimeout, gang.Succeeded)
	}
	t.Logf("%d other gangs ran during the reloads", len(steady))
	c.requireLedgerMatches("steady", steady...)
	c.requireLedgerMatches("capped", first, second, third)
}

// requireLedgerMatches checks that the scheduler stopped none of a tenant's gangs, and that the ledger has their GPU time.
func (c *testCluster) requireLedgerMatches(tenant string, all ...gang.ID) {
	c.eventually(waitTimeout, "the ledger matches the gangs of "+tenant, func() string {
		var used int64
		for _, id := range all {
			s := c.status(id)
			if slices.ContainsFunc(s.Attempts, func(a gang.Attempt) bool { return a.Cause != "" }) {
				c.t.Fatalf("%s was interrupted: %+v", id, s.Attempts)
			}
			used += s.GPUMillis
		}
		share, err := c.tenantShare(tenant)
		return missingUnless(used > 0 && share.GPUMillis == used, "charged %d ms, used %d ms (%v)", share.GPUMillis, used, err)
	})
}

// testReloadVideos changes prices, moderation and a budget while a video is in progress.
func testReloadVideos(t *testing.T, c *testCluster) {
	ctx, cancel := context.WithTimeout(t.Context(), 3*waitTimeout)
	defer cancel()
	api := c.clientAs("operator.token")
	request := client.VideoRequest{Prompt: "a red ball", Tenant: "repriced"}
	oldPrice, err := api.EstimateVideo(ctx, request)
	must(t, err)
	accepted, err := api.CreateVideo(ctx, request, "")
	must(t, err)

	policy := c.writeFile("policy.hcl", `category "animals" { terms = ["walrus"] }`)
	c.configOf("gangd-0").reload("tenant \"repriced\" {\n videos { spend_per_day = \"1\" }\n}",
		`"0.001"`, `"2"`, `default = "ddim"`, fmt.Sprintf("default = \"ddim\"\nmoderation = %q", policy))
	if _, err := api.CreateVideo(ctx, request, ""); client.ErrorCode(err) != client.CodeInsufficientQuota {
		t.Errorf("a video at the new price, above the new budget: got %v, want insufficient quota", err)
	}
	forbidden, err := api.CreateVideo(ctx, client.VideoRequest{Prompt: "a walrus"}, "")
	must(t, err)
	for id, want := range map[string]client.VideoStage{forbidden.ID: client.StageRejected, accepted.ID: client.StageSucceeded} {
		v, err := api.WaitVideo(ctx, id)
		must(t, err)
		if *v.Outcome != want {
			t.Errorf("video %s is %s, want %s", id, *v.Outcome, want)
		}
	}
	if usage, err := api.Usage(ctx, request.Tenant); err != nil || len(usage.Days) == 0 || usage.Days[0].Cost != oldPrice.Cost {
		t.Errorf("usage %+v (%v), want the agreed price %v", usage, err, oldPrice.Cost)
	}
}

// testReloadMinWarm checks that a new min_warm opens lanes.
func testReloadMinWarm(_ *testing.T, c *testCluster) {
	c.awaitState(c.submit(gangFile("first", shape(1, 1, `model = "prewarmed"`), briefParams)), waitTimeout, gang.Succeeded)
	c.configOf("gangd-0").reload(`model "prewarmed" { min_warm = 2 }`)
	c.eventually(2*waitTimeout, "two lanes are warm", func() string {
		lanes := c.metric(0, `gangd_warm_lanes{model="prewarmed"}`)
		return missingUnless(lanes >= 2, "%v lanes are warm", lanes)
	})
}

// testReloadFollowers checks that doctor notices if only some agents have a new configuration, and that a
// configuration that all agents have survives a failover.
func testReloadFollowers(t *testing.T, c *testCluster) {
	var files []agentFile
	for i := range chaosAgents {
		files = append(files, c.configOf(fmt.Sprint("gangd-", i)))
		files[i].reload(quotaBlock(10 + i))
	}
	c.awaitFindingCount(chaosAgents-1, "differs from that of the leader")
	for _, f := range files {
		f.reload(quotaBlock(5))
	}
	c.awaitFindingCount(0, "differs from that of the leader")

	var report client.Report
	c.eventually(waitTimeout, "the leader responds", func() string {
		err := c.get("/v1/doctor", &report)
		return missingUnless(err == nil, "%v", err)
	})
	leader := slices.IndexFunc(files, func(f agentFile) bool { return f.agent == report.By })
	survivor := *c
	survivor.gangdURL = c.addressOf((leader + 1) % chaosAgents)
	c.controlAgent("stop", report.By)
	defer c.controlAgent("start", report.By)
	c.eventually(waitTimeout, "the next leader has the quota", func() string {
		share, err := survivor.tenantShare("capped")
		return missingUnless(share.MaxGPUs == 5, "%+v, %v", share, err)
	})
}

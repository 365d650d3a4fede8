package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// oneGPU writes a gang file for one GPU, and returns its path.
func (c *testCluster) oneGPU(name, params string, attributes ...string) string {
	return c.writeFile(name+".hcl", gangFile(name, shape(1, 1, attributes...), params))
}

// createVideo returns the status of the response, and the video's ID or the error's code.
func (c *testCluster) createVideo() (status int, idOrCode string) {
	c.t.Helper()
	resp, err := c.client.Post(c.gangdURL+"/v1/videos", "application/json", strings.NewReader(`{"prompt": "a ball", "size": "320x180"}`))
	must(c.t, err)
	defer resp.Body.Close()
	var body struct {
		ID    string
		Error client.ErrorDetail
	}
	must(c.t, json.NewDecoder(resp.Body).Decode(&body))
	return resp.StatusCode, body.ID + body.Error.Code
}

func testVideosAreNotGangs(t *testing.T, c *testCluster) {
	shop := c.tenant("shop")
	c.eventually(waitTimeout, "doctor warns of the video template", func() string {
		out := c.run("gangd", "doctor")
		return missingUnless(strings.Contains(out, `video template "ddim"`), "the output is %s", out)
	})
	c.configOf("gangd-0").reload(`tenant_defaults { templates = ["training"] }`)
	free := c.oneGPU("free", briefParams)
	c.tenant("shop", "-scope", "videos").requireRefusal([]string{"submit", "-detach", free}, "scope")
	shop.requireRefusal([]string{"submit", "-detach", free}, `may not use template "ddim"`, "an operator can change templates")
	if stored := c.run("consul", "kv", "export", "gangd/specs/free"); strings.Contains(stored, "free-") {
		t.Errorf("a refused gang is stored: %s", stored)
	}
	status, id := shop.createVideo()
	if status != http.StatusOK {
		t.Fatalf("creating a video returned %d %s, want 200", status, id)
	}
	c.eventually(2*waitTimeout, "the video completes", func() string {
		var v struct{ Status string }
		must(t, shop.get("/v1/videos/"+id, &v))
		return missingUnless(v.Status == "completed", "the video is %s", v.Status)
	})
}

// testGreedyTenant checks the limits of the packaged policy, with the reference template allowed.
func testGreedyTenant(t *testing.T, c *testCluster) {
	packaged, err := os.ReadFile("../gangd/packaging/examples/policy.hcl")
	must(t, err)
	c.configOf("gangd-0").reload(strings.Replace(string(packaged), `"training"`, `"ddim"`, 1))
	greedy := c.tenant("greedy")
	for attribute, fact := range map[string]string{
		`tier = "interactive"`: "change tiers", "preemptible = false": "change max_non_preemptible_gpus", `max_run = "8d"`: "change max_run",
	} {
		greedy.requireRefusal([]string{"submit", "-detach", c.writeFile("all.hcl", gangFile("all", shape(16, 8, attribute), longParams))}, fact)
	}
	id := greedy.submit(gangFile("train", shape(1, 1, `max_run = "4s"`, "checkpoint {}"), longParams))
	greedy.requireRefusal([]string{"update", "-max-run", "8d", "train"}, "change max_run")
	c.awaitState(id, waitTimeout, gang.Failed)

	greedy.requireRefusal([]string{"rerun", "-detach", "-tier", "interactive", "train"}, "change tiers")
	again := gang.ID(strings.TrimSpace(greedy.run("gangd", "rerun", "-detach", "-resume", "-max-run", "0s", "train")))
	first := c.status(id).Saved[0].Step
	c.eventually(waitTimeout, "the rerun continues", func() string {
		s := c.status(again)
		return missingUnless(s.Progress != nil && s.Progress.Step > 0, "the gang is %s", s.State)
	})
	if s := c.status(again); s.Progress.Step < first || s.Spec.MaxRun != 7*24*time.Hour {
		t.Errorf("the rerun is at step %d, after a checkpoint at %d, with max_run %s; want a resume, with the policy's limit of 7 days", s.Progress.Step, first, s.Spec.MaxRun)
	}
	greedy.run("gangd", "update", "-max-run", "1d", string(again))
	if s := c.status(again); s.Attempt != 1 || s.Spec.MaxRun != 24*time.Hour {
		t.Errorf("after the update: attempt %d, max_run %s; want attempt 1 and 24h", s.Attempt, s.Spec.MaxRun)
	}
	greedy.run("gangd", "cancel", string(again))
}

func testBudgetsAndHolds(t *testing.T, c *testCluster) {
	file := c.configOf("gangd-0")
	budget := func(gpuHours float64) {
		file.reload(fmt.Sprintf("organization \"lab\" {\n budget { gpu_hours = %g }\n}\n", gpuHours) +
			`tenant "lab-a" { organization = "lab" }` + "\n" + `tenant "lab-b" { organization = "lab" }`)
	}
	budget(3.0 / 3600)
	a, b := c.tenant("lab-a"), c.tenant("lab-b")
	id := a.submit(gangFile("spend", shape(1, 1, "checkpoint {}"), longParams))
	c.eventually(waitTimeout, "the gang waits for its budget", func() string {
		s := a.status(id)
		return missingUnless(s.Code == client.WaitBudget, "the gang is %s: %s", s.State, s.Reason)
	})
	b.requireRefusal([]string{"submit", "-detach", c.oneGPU("more", briefParams)}, `organization "lab" has used its budget`)
	if status, code := b.createVideo(); status != http.StatusTooManyRequests || code != client.CodeInsufficientQuota {
		t.Errorf("a video beyond the budget: got %d %s, want 429 and insufficient quota", status, code)
	}

	c.run("gangd", "hold", string(id))
	a.requireRefusal([]string{"release", string(id)}, "only an operator can release")
	budget(100)
	c.run("gangd", "release", string(id))
	if s := c.awaitState(id, waitTimeout, gang.Running); s.Attempt != 2 || s.Failures != 0 {
		t.Errorf("the gang continues as %+v, want attempt 2 without failures", s.Record)
	}
	a.run("gangd", "cancel", string(id))
}

func testPrivateLanesAndLoadTimes(t *testing.T, c *testCluster) {
	jobspec, err := os.ReadFile("../jobspecs/ddim/ddim.nomad.hcl")
	must(t, err)
	c.run("nomad", "job", "run", "-var", `args=["-load", "2s"]`, c.writeFile("slow.nomad.hcl", strings.Replace(string(jobspec), `job "ddim"`, `job "slow"`, 1)))
	run := func(as *testCluster, template, reuse string) gang.LaneID {
		file := gangFile("load", shape(1, 1, `model = "large"`, fmt.Sprintf("reuse = %q", reuse)), briefParams)
		return c.awaitState(as.submit(strings.Replace(file, `"ddim"`, `"`+template+`"`, 1)), waitTimeout, gang.Succeeded).Members[0].Lane
	}
	owner, other := c.tenant("owner"), c.tenant("other")
	private := run(owner, "slow", "tenant")
	learned := c.currentMetric(`gangd_model_load_seconds{model="large"}`)
	run(other, "ddim", "never")
	if now := c.currentMetric(`gangd_model_load_seconds{model="large"}`); learned < 2 || now != learned {
		t.Errorf("another template changed the load time from %gs to %gs", learned, now)
	}
	run(owner, "slow", "any")
	if run(other, "slow", "any") == private {
		t.Errorf("another tenant ran in the private lane %s", private)
	}
}

func testHistoryAndNames(t *testing.T, c *testCluster) {
	alice, bob := c.tenant("alice"), c.tenant("bob")
	big := bob.submit(gangFile("mine-big", shape(1, 1), longParams))
	mine := alice.submit(gangFile("mine", shape(1, 1), briefParams))
	c.awaitState(mine, waitTimeout, gang.Succeeded)
	sweep := bob.submit(gangFile("sweep", shape(1, 1, `array = "0-1023%1"`, fmt.Sprintf("after = [%q]", big)), briefParams))
	bob.run("gangd", "cancel", string(sweep))
	c.eventually(2*waitTimeout, "the gang leaves Consul", func() string {
		_, err := c.tryRun("consul", "kv", "get", "gangd/"+gang.RecordKey(mine))
		return missingUnless(err != nil, "the record still exists")
	})
	if out := alice.run("gangd", "status", "-since", "1h"); !strings.Contains(out, string(mine)) || strings.Contains(out, "sweep") {
		t.Errorf("alice's list should have her gang and not bob's:\n%s", out)
	}
	alice.run("gangd", "logs", "mine")
	if out := bob.run("gangd", "status"); strings.Count(out, "sweep") != 1 {
		t.Errorf("the array is not one line:\n%s", out)
	}
	c.requireRefusal([]string{"cancel", "mine"}, string(mine))
	if s := c.status(big); s.State.Terminal() || s.State == gang.Stopping {
		t.Errorf("cancelling mine stopped %s", big)
	}
	bob.run("gangd", "cancel", "mine-big")
}

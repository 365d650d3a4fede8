package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/video"
)

// The contents of the reference runner's faults.json for each kind of version.
const (
	healthyModel  = `{}`
	unloadable    = `a shard is missing`
	crashesMidway = `{"exit": {"all": true, "step": 6, "code": 139}}`
	rendersBlack  = `{"black": {"all": true}}`
)

// pushDDIM pushes a version of the weights of the tests' video model, and returns it as NAME@VERSION.
func (c *testCluster) pushDDIM(faults string) string {
	dir := c.t.TempDir()
	must(c.t, os.WriteFile(filepath.Join(dir, "faults.json"), []byte(faults), 0o644))
	words := strings.Fields(c.run("gangd", "model", "push", "ddim", dir))
	return words[len(words)-1]
}

// rollout returns the rollout of the video model's weights, or the zero value if there is none or no agent leads.
func (c *testCluster) rollout() client.Rollout {
	var m client.RegistryModel
	if c.get("/v1/registry/models/ddim", &m) != nil || m.Rollout == nil {
		return client.Rollout{}
	}
	return *m.Rollout
}

// testBrokenVersions checks that a version which cannot load gets no traffic, and that a black video is rendered again.
func testBrokenVersions(t *testing.T, c *testCluster) {
	current := c.pushDDIM(healthyModel)
	defer c.run("gangd", "model", "remove", "-all", "ddim")
	out, err := c.tryRun("gangd", "model", "rollout", c.pushDDIM(unloadable))
	if err == nil || !strings.Contains(out, "faults.json") {
		t.Errorf("the rollout returned %v, want the runner's reason:\n%s", err, out)
	}

	c.run("gangd", "model", "rollout", "-percent", "100", c.pushDDIM(rendersBlack))
	u := c.user("customer")
	first := u.requestVideo("", "a boat")
	if last := u.awaitEnd(first.ID, waitTimeout); first.Weights == current || last.Weights != current || *last.Outcome != client.StageSucceeded {
		t.Errorf("the video began on %s, and is %s on %s; want it to succeed on %s", first.Weights, *last.Outcome, last.Weights, current)
	}
	if status := c.run("gangd", "status", first.ID); !strings.Contains(status, string(video.ID(first.ID).GangID())) {
		t.Errorf("the status does not name the discarded gang:\n%s", status)
	}
}

// TestRollouts rolls out broken versions while tenants request videos, and replaces the leader during each rollout.
func TestRollouts(t *testing.T) {
	waitInQueue(t)
	const basePort = 22800
	moderation := newClassifier(t, fmt.Sprint("127.0.0.1:", basePort+190))
	videosFile := filepath.Join(t.TempDir(), "videos.hcl")
	must(t, os.WriteFile(videosFile, []byte(videoConfig(moderation.address, "ddim-1", "ddim-1")), 0o644))
	c := startCluster(t, clusterOptions{basePort: basePort, clients: 2, agents: 3, vars: map[string]string{
		"lane_idle": laneIdle.String(), "auth": "true", "videos": videosFile,
	}})
	load := &rolloutLoad{testCluster: c, current: c.pushDDIM(healthyModel)}
	tenants := []user{c.user("first"), c.user("second"), c.user("third")}

	load.rollOutBroken(unloadable, tenants, "faults.json")
	load.rollOutBroken(crashesMidway, tenants, "succeeded on the current version")
	load.rollOutBroken(rendersBlack, tenants[:1], "black") // one tenant is not enough, so gangd's test videos must confirm it
	c.requireCharges(tenants, load.ended)

	c.run("gangd", "model", "rollout", "-percent", "50", c.pushDDIM(healthyModel+"\n"))
	load.current = ""
	load.sendUntil(tenants, func(sent int) bool { return sent == 8 })
	t.Log(c.run("gangd", "model", "status", "ddim"))
	c.run("gangd", "model", "promote", "ddim")
}

// rolloutLoad sends videos during rollouts.
type rolloutLoad struct {
	*testCluster
	// current is the version on which all videos must end, or "" if any will do.
	current string
	ended   []requestedVideo
}

// rollOutBroken rolls out a version at 50%, and requires that the rollout halts with the given reason.
func (l *rolloutLoad) rollOutBroken(faults string, tenants []user, reason string) {
	l.run("gangd", "model", "rollout", "-detach", "-percent", "50", l.pushDDIM(faults))
	began := time.Now()
	failedOver := false
	l.sendUntil(tenants, func(sent int) bool {
		phase := l.rollout().Phase
		if !failedOver && sent >= 4 && (faults == unloadable || phase == client.RolloutServing) {
			failedOver = true
			l.replaceLeader()
			return false
		}
		if faults == unloadable && phase == client.RolloutServing || time.Since(began) > 3*waitTimeout {
			l.t.Fatalf("the rollout of %s is %s after %d videos", faults, phase, sent)
		}
		return phase == client.RolloutHalted && failedOver
	})
	l.t.Logf("%s\n%s", faults, l.run("gangd", "model", "status", "ddim"))
	if got := l.rollout().Reason; !strings.Contains(got, reason) {
		l.t.Errorf("the rollout of %s halted because %q, want %q", faults, got, reason)
	}
}

// maxUnfinishedVideos keeps a slow machine from building a backlog, behind which a rollout's videos would wait.
const maxUnfinishedVideos = 12

// sendUntil requests up to one video each second until done returns true. All of them must succeed.
func (l *rolloutLoad) sendUntil(tenants []user, done func(sent int) bool) {
	var sent []requestedVideo
	for !done(len(sent)) {
		if oldest := len(sent) - maxUnfinishedVideos; oldest >= 0 {
			sent[oldest].user.awaitEnd(sent[oldest].video.ID, waitTimeout)
		}
		u := tenants[len(sent)%len(tenants)]
		sent = append(sent, requestedVideo{u, u.requestVideo(fmt.Sprint(len(l.ended)+len(sent)), "a boat")})
		time.Sleep(time.Second) // paces the traffic
	}
	for _, r := range sent {
		r.video = r.user.awaitEnd(r.video.ID, waitTimeout)
		if *r.video.Outcome != client.StageSucceeded || l.current != "" && r.video.Weights != l.current {
			l.t.Errorf("video %s is %s on %s: %+v", r.video.ID, *r.video.Outcome, r.video.Weights, r.video.Error)
		}
		l.ended = append(l.ended, r)
	}
}

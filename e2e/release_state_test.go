package e2e

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gangd/gangd/e2e/compat"
	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// restoredNode has the same GPUs as the node of the fixtures, but another ID.
const restoredNode = "client-0"

// sifRelease is release 0.3, whose fixtures hold an image in Apptainer's format, SIF.
const sifRelease = "3bb55ab6"

// TestCoreStoredData restores the state that each release stored, and continues it with the current binaries.
func TestCoreStoredData(t *testing.T) {
	waitInQueue(t)
	c := startForRestores(t)
	releases, err := os.ReadDir("compat/testdata")
	must(t, err)
	for _, release := range releases {
		t.Run(release.Name(), func(t *testing.T) {
			c := restoreCluster{c.with(t), c.baseConfig}
			t.Cleanup(c.cancelAll)
			fixtures := releaseFixtures(t, release.Name())
			c.restoreReleasedState(fixtures)
			if release.Name() != sifRelease { // TestRelease runs that image, which needs loop devices and squashfs
				c.rerunStoredImage(fixtures)
			}
		})
	}
}

// restoreCluster is a cluster of the current binaries, whose state a test replaces with a release's.
type restoreCluster struct {
	*testCluster
	// baseConfig is the agent's configuration without a release's cluster.hcl.
	baseConfig string
}

// recorderPorts is held by the cluster that uses the ports on which the fixtures were recorded. Stored addresses
// refer to those ports.
var recorderPorts sync.Mutex

func startForRestores(t *testing.T) restoreCluster {
	recorderPorts.Lock()
	t.Cleanup(recorderPorts.Unlock)
	clusterConfig := upgradedConfig(t, filepath.Join(releaseFixtures(t, compat.PreviousRelease), "cluster.hcl"))
	path := filepath.Join(t.TempDir(), "cluster.hcl")
	must(t, os.WriteFile(path, []byte(clusterConfig), 0o600))
	c := startForFixtures(t, clusterOptions{basePort: 11200, clients: 1, vars: map[string]string{"videos": path}})
	config := c.readText(c.dir, "gangd-0/agent.hcl")
	return restoreCluster{c, strings.TrimSuffix(config, clusterConfig)}
}

// upgradedConfig returns the text of a release's configuration file after the documented upgrade steps.
func upgradedConfig(t testing.TB, path string) string {
	text, err := os.ReadFile(path)
	must(t, err)
	upgraded, err := compat.UpgradeConfig(string(text))
	must(t, err)
	return upgraded
}

// releaseFixtures returns the absolute path of a release's fixtures.
func releaseFixtures(t *testing.T, commit string) string {
	dir, err := filepath.Abs(filepath.Join("compat/testdata", commit))
	must(t, err)
	return dir
}

// startForFixtures starts a cluster that is configured like the one in which the fixtures were recorded.
func startForFixtures(t *testing.T, o clusterOptions) *testCluster {
	vars := map[string]string{"gpus_per_node": "4", "auth": "true", "protected": "500ms", "heartbeat_grace": "60s"}
	maps.Copy(vars, o.vars)
	o.vars = vars
	c := startCluster(t, o)
	must(t, os.Chmod(filepath.Dir(c.dir), 0o711)) // so that the script template's user can enter it
	c.run("nomad", "namespace", "apply", "gangs")
	return c
}

// recordedExchange is a request with the release's response: decoded JSON, or
// the SHA-256 of any other body.
type recordedExchange struct {
	Request, Body string
	Headers       map[string]string
	Status        int
	Response      any
	// Volatile names further fields whose values may differ.
	Volatile []string
}

func (c *testCluster) recordedExchanges(release, name string) (all []recordedExchange) {
	must(c.t, json.Unmarshal([]byte(c.readText(release, name)), &all))
	return all
}

// resend sends a recorded request, with its own token if it has one, and otherwise as the operator.
func (c *testCluster) resend(e recordedExchange) (status int, body []byte) {
	method, target, _ := strings.Cut(e.Request, " ")
	request, err := http.NewRequest(method, c.gangdURL+target, strings.NewReader(e.Body))
	must(c.t, err)
	request.Header.Set("Content-Type", "application/json")
	for name, value := range e.Headers {
		request.Header.Set(name, value)
	}
	client := c.client
	if e.Headers["Authorization"] != "" {
		client.Transport = nil
	}
	response, err := client.Do(request)
	must(c.t, err)
	defer response.Body.Close()
	body, err = io.ReadAll(response.Body)
	must(c.t, err)
	return response.StatusCode, body
}

// requireReleasedResponse compares the current response with the recorded one. It allows new fields, reworded
// messages and newly signed links. It ignores node names, because they come from Nomad, which does not know the
// recorded node.
func (c *testCluster) requireReleasedResponse(e recordedExchange) {
	status, body := c.resend(e)
	var response any
	if json.Unmarshal(body, &response) != nil {
		response = fmt.Sprintf("%x", sha256.Sum256(body))
	}
	if status != e.Status {
		c.t.Errorf("%s: status was %d, is %d: %v", e.Request, e.Status, status, response)
		return
	}
	volatile := append([]string{"message", "why", "reason", "detail", "links", "urls", "urls_expire_at", "node_name"}, e.Volatile...)
	for _, lost := range compat.Missing(e.Response, response, volatile...) {
		c.t.Errorf("%s: %s", e.Request, lost)
	}
}

func (c *testCluster) registerTemplates(release string) {
	templates, err := filepath.Glob(filepath.Join(release, "*.nomad.hcl"))
	must(c.t, err)
	for _, template := range templates {
		c.run("nomad", "job", "run", template)
	}
}

// restoreReleasedState continues from the Consul export and blob store in a release's directory of
// fixtures, as after the loss of all nodes.
func (c restoreCluster) restoreReleasedState(release string) {
	c.registerTemplates(release)
	nodeID := c.nomadNode(restoredNode).ID
	c.controlAgent("stop", "gangd-0")
	config := c.baseConfig + upgradedConfig(c.t, filepath.Join(release, "cluster.hcl")) + string(c.optionalFile(release, "checks.hcl"))
	must(c.t, os.WriteFile(filepath.Join(c.dir, "gangd-0/agent.hcl"), []byte(config), 0o600))
	c.restoreConsul(release, nodeID)
	blobs := c.restoreBlobs(release)
	restored, _ := c.accounts()
	c.controlAgent("start", "gangd-0")
	c.eventually(waitTimeout, "the agent has read the records", func() string {
		err := c.get("/v1/videos", new(any))
		return missingUnless(err == nil, "%v", err)
	})
	// The list of tokens changes when the node gets a new one.
	const listTokens = "GET /v1/tokens"
	recorded := c.recordedExchanges(release, "responses.json")
	for _, e := range recorded {
		if e.Request == listTokens {
			c.requireReleasedResponse(e)
		}
	}
	tokenFile := filepath.Join(c.dir, restoredNode, "gangd.token")
	must(c.t, os.Remove(tokenFile))
	c.run("gangd", "token", "create", "-node", restoredNode, "-out", tokenFile)
	c.awaitNodes(restoredNode)
	c.finishReleasedWork(release)
	for _, e := range recorded {
		if e.Request != listTokens {
			c.requireReleasedResponse(e)
		}
	}
	c.awaitIdle(waitTimeout)
	c.requireUsageSince(restored)
	c.requireReleasedHealth(release)
	if id := c.optionalFile(release, "blob/store-id"); id != nil && string(id) != c.readText(blobs, "store-id") {
		c.t.Errorf("the store's ID was %s, and is %s", id, c.readText(blobs, "store-id"))
	}
	_, metrics := c.resend(recordedExchange{Request: "GET /metrics"})
	c.requireContains(string(metrics), "\ngangd_faults_total 0\n", "\ngangd_video_faults_total 0\n")
}

// recordedNode is the node of the fixtures.
type recordedNode struct {
	ID      string
	Healthy []bool // indexed by GPU
}

// restoreConsul imports a release's Consul export. It also copies the record of the node's passed check to nodeID,
// whose GPUs would otherwise count as new.
func (c *testCluster) restoreConsul(release, nodeID string) {
	c.run("consul", "kv", "delete", "-recurse", "gangd/")
	c.run("consul", "kv", "import", "@"+filepath.Join(release, "consul.json"))
	var recorded recordedNode
	c.optionalFixture(release, "node.json", &recorded)
	if recorded.ID != "" {
		const prefix = "gangd/checks/nodes/"
		c.run("consul", "kv", "put", prefix+nodeID, strings.ReplaceAll(c.run("consul", "kv", "get", prefix+recorded.ID), recorded.ID, nodeID))
	}
}

// restoreBlobs replaces the blob store with a release's, and returns its directory. Index entries that last only a
// day are moved to today.
func (c *testCluster) restoreBlobs(release string) string {
	blobs := filepath.Join(c.dir, "../blob")
	must(c.t, os.RemoveAll(blobs))
	must(c.t, os.CopyFS(blobs, os.DirFS(filepath.Join(release, "blob"))))
	days, err := filepath.Glob(filepath.Join(blobs, "index/*/????-??-??"))
	must(c.t, err)
	for _, day := range days {
		if today := filepath.Join(filepath.Dir(day), time.Now().UTC().Format(time.DateOnly)); day != today {
			must(c.t, os.Rename(day, today))
		}
	}
	return blobs
}

// requireReleasedHealth checks that the GPUs that were quarantined or had failed a required check are still out of service.
func (c *testCluster) requireReleasedHealth(release string) {
	var recorded recordedNode
	c.optionalFixture(release, "node.json", &recorded)
	gpus := c.node(restoredNode).GPUs
	for i, healthy := range recorded.Healthy {
		if gpus[i].Healthy != healthy {
			c.t.Errorf("GPU %d had healthy = %t, and is %+v", i, healthy, gpus[i])
		}
	}
}

// requireUsageSince checks that each tenant's reported usage equals its account, which includes the restored usage.
// How much of it is itemized depends on the age of the fixtures.
func (c *testCluster) requireUsageSince(restored map[string]int64) {
	c.eventually(waitTimeout, "usage equals the accounts", func() string {
		var report client.GPUUsage
		c.getFromLeader("/v1/usage/gpu?period=day", &report)
		reported := make(map[string]int64)
		for _, row := range report.Rows {
			reported[row.Tenant] += row.GPUMillis
		}
		stored, _ := c.accounts()
		return missingUnless(maps.Equal(reported, stored), "the accounts are %v, and the report has %v", stored, reported)
	})
	stored, _ := c.accounts()
	for tenant, millis := range restored {
		if stored[tenant] < millis {
			c.t.Errorf("tenant %s had used %d GPU-ms, and now %d", tenant, millis, stored[tenant])
		}
	}
}

// finishReleasedWork runs the gangs and videos that were live when the release's state was exported.
func (c *testCluster) finishReleasedWork(release string) {
	var videos []string
	gangs := make(map[string]ganginfo.Status) // keyed by gang name
	for _, e := range c.recordedExchanges(release, "live.json") {
		recorded := e.Response.(map[string]any)
		kept := make(map[string]any)
		for _, field := range []string{
			"id", "spec", "accepted", "seq", "held", "array", "blocked", "dependencies", "tenant", "tier", "prompt", "metadata", "created_at", "gang",
		} {
			if value, present := recorded[field]; present {
				kept[field] = value
			}
		}
		e.Response = kept
		c.requireReleasedResponse(e)
		if id := recorded["id"].(string); strings.Contains(e.Request, "/videos/") {
			videos = append(videos, id)
		} else {
			gangs[id[:strings.LastIndexByte(id, '-')]] = c.status(gang.ID(id))
		}
	}
	c.compareExitCodes(release)
	c.run("gangd", "cancel", "-name", "occupant") // this gang kept the others queued
	// This Nomad has none of the release's jobs, so the gangs of handles are cancelled. The exception is the detached
	// one, which stays held until it is released below.
	var attached []gang.ID
	c.optionalFixture(release, "handles.json", &attached)
	for _, id := range attached {
		c.awaitState(id, waitTimeout, gang.Cancelled)
	}
	for _, g := range gangs {
		if g.Held {
			c.run("gangd", "release", string(g.ID))
		}
	}
	c.startHeldWriters(release)
	c.compareReleasedResults(release)

	// A video depends on the build of ffmpeg, so these three, which have the same prompt, are compared with each other.
	want := referenceVideo{sha256: c.awaitState(gangs["queued"].ID, waitTimeout, gang.Succeeded).Artifact.SHA256}
	c.requireReferenceVideo(gangs["held"].ID, 1, want)
	c.requireReferenceVideo(gangs["running"].ID, 2, want)
	if log := c.run("gangd", "logs", "-f", string(gangs["running"].ID)); strings.Contains(log, "step 12 of 30") || !strings.Contains(log, "step 27 of 30") {
		c.t.Errorf("the second attempt did not start from the release's checkpoint:\n%s", log)
	}
	for _, id := range videos {
		c.eventually(waitTimeout, "the live video completes", func() string {
			var video struct{ Stage string }
			c.getFromLeader("/v1/videos/"+id, &video)
			return missingUnless(video.Stage == "succeeded", "the video is %s", video.Stage)
		})
	}
}

// startHeldWriters continues the gangs that the release held for a lost node's unflushed writes.
func (c *testCluster) startHeldWriters(release string) {
	var gangs struct {
		// Waiting lists the gangs that release 0.4 held in a tier without lost_writer_wait. They start without an operator.
		Waiting []gang.ID
		// Held lists the gangs in a tier whose lost_writer_wait is unlimited.
		Held []gang.ID
	}
	c.optionalFixture(release, "unfenced.json", &gangs)
	for _, id := range gangs.Waiting {
		c.awaitState(id, waitTimeout, gang.Succeeded)
	}
	for _, id := range gangs.Held {
		c.awaitWaitCode(id, client.WaitHeld, "release -force")
		c.run("gangd", "release", "-force", string(id))
	}
}

// optionalFile reads a fixture, or returns nil if an older release lacks it.
func (c *testCluster) optionalFile(release, name string) []byte {
	text, err := os.ReadFile(filepath.Join(release, name))
	if !errors.Is(err, fs.ErrNotExist) || filepath.Base(release) == compat.PreviousRelease {
		must(c.t, err)
	}
	return text
}

func (c *testCluster) optionalFixture(release, name string, into any) {
	if text := c.optionalFile(release, name); text != nil {
		must(c.t, json.Unmarshal(text, into))
	}
}

func (c *testCluster) compareExitCodes(release string) {
	var commands []struct {
		Args []string
		Exit int
	}
	c.optionalFixture(release, "cluster-commands.json", &commands)
	for _, command := range commands {
		_, err := c.tryRun("gangd", command.Args...)
		var exit *exec.ExitError
		if errors.As(err, &exit) && exit.ExitCode() == command.Exit || err == nil && command.Exit == 0 {
			continue
		}
		c.t.Errorf("gangd %v exited with %d in the release, but now returns %v", command.Args, command.Exit, err)
	}
}

// releasedResult is an entry of results.json: the output files that the release itself produced from the same state.
type releasedResult struct {
	// One of three fields is set: Gang is a live gang, Rerun is an ended gang with an image, and Submit is the
	// specification of a new gang.
	Gang, Rerun gang.ID
	Submit      json.RawMessage
	Files       map[string]string
}

func (c *testCluster) releasedResults(release string) (results []releasedResult) {
	c.optionalFixture(release, "results.json", &results)
	return results
}

// compareReleasedResults compares the output of live and new gangs with the release's. Reruns are left to rerunStoredImage.
func (c *testCluster) compareReleasedResults(release string) {
	results := slices.DeleteFunc(c.releasedResults(release), func(r releasedResult) bool { return r.Rerun != "" })
	for i, r := range results {
		if r.Submit != nil {
			results[i].Gang = c.submit(string(r.Submit))
		}
	}
	for _, r := range results {
		c.requireOutput(r.Gang, r.Files)
	}
}

// rerunStoredImage runs the image that a restored release had imported. Its registry is gone.
func (c *testCluster) rerunStoredImage(release string) {
	for _, r := range c.releasedResults(release) {
		if r.Rerun != "" {
			id := strings.TrimSpace(c.run("gangd", "rerun", "-detach", string(r.Rerun)))
			c.requireOutput(gang.ID(id), r.Files)
			c.awaitIdle(waitTimeout)
		}
	}
}

// requireOutput waits for a gang to succeed, and compares its output with the release's files.
func (c *testCluster) requireOutput(id gang.ID, want map[string]string) {
	if files := c.outputFiles("gangd", id); !maps.Equal(files, want) {
		c.t.Errorf("gang %s produced %q, want %q as under the release", id, files, want)
	}
}

// outputFiles waits for a gang to succeed, and returns the content of its output files, keyed by path.
func (c *testCluster) outputFiles(cli string, id gang.ID) map[string]string {
	c.awaitState(id, waitTimeout, gang.Succeeded)
	dir := c.t.TempDir()
	c.run(cli, "download", string(id), dir)
	files := make(map[string]string)
	must(c.t, fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() && name != downloadMarker {
			files[name] = c.readText(dir, name)
		}
		return err
	}))
	return files
}

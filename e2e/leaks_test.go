package e2e

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/coder/websocket"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// poolSlack is how much a resource count may grow because of connection pools, summed over all routes.
const poolSlack = 25

// testRequestsLeakNothing calls every GET route of the agent's OpenAPI document, and abandons the streams.
func testRequestsLeakNothing(t *testing.T, c *testCluster) {
	var document struct{ Paths map[string]map[string]any }
	must(t, c.get("/openapi.json", &document))
	maps.DeleteFunc(document.Paths, func(_ string, methods map[string]any) bool { return methods["get"] == nil })
	if document.Paths["/v1/doctor"] == nil {
		t.Fatalf("the document lacks doctor's route: %v", document)
	}
	owner := c.user("leaks")
	objects := c.routeObjects(owner)
	// Tenants get redacted views, which take another code path.
	callers := []*http.Client{&c.client, {Transport: bearerTransport(owner.token), Timeout: c.client.Timeout}}
	// Make enough calls that one leak per call of either caller exceeds the slack.
	callsPerRoute := len(callers) * scaled(poolSlack+5, 2*poolSlack)

	before := c.openResources()
	for _, route := range slices.Sorted(maps.Keys(document.Paths)) {
		path := objects.Replace(route)
		for i := range callsPerRoute {
			status := c.getAndDisconnect(callers[i%2], path)
			if status == http.StatusForbidden {
				status = c.getAndDisconnect(&c.client, path)
			}
			if status != http.StatusOK && status != http.StatusSwitchingProtocols {
				t.Fatalf("GET %s: status %d; a route with parameters needs an entry in routeObjects", path, status)
			}
		}
		c.eventually(waitTimeout, "GET "+route+" releases its resources", func() (grown string) {
			for name, n := range c.openResources() {
				grown += missingUnless(n <= before[name]+poolSlack, "%s grew from %d to %d; ", name, before[name], n)
			}
			return grown
		})
	}
	t.Logf("%d routes; before: %v; after: %v", len(document.Paths), before, c.openResources())

	// The garbage collector closes leaked files, but gocloud.dev logs it.
	log, err := os.ReadFile(filepath.Join(c.dir, "logs", "gangd-0.log"))
	must(t, err)
	if n := bytes.Count(log, []byte("was never closed")); n > 0 {
		t.Errorf("the agent's log reports %d blob readers or writers that were never closed", n)
	}
}

// openResources counts what a request can leak. File descriptors include connections.
func (c *testCluster) openResources() map[string]int {
	counts := map[string]int{
		"agent goroutines":       int(c.metric(0, "go_goroutines")),
		"agent file descriptors": int(c.metric(0, "process_open_fds")),
	}
	for _, keeper := range c.keepers() {
		open, _ := os.ReadDir(fmt.Sprintf("/proc/%d/fd", keeper.pid)) // the keeper may have exited
		counts["keeper file descriptors"] += len(open)
	}
	if len(counts) != 3 || slices.Contains(slices.Collect(maps.Values(counts)), 0) {
		c.t.Fatalf("a count is missing: %v", counts)
	}
	return counts
}

// getAndDisconnect returns the status of a GET request, and abandons any stream. Like a client, it retries 429 and 503.
func (c *testCluster) getAndDisconnect(caller *http.Client, path string) (status int) {
	c.eventually(waitTimeout, "GET "+path+" is admitted", func() string {
		if strings.Contains(path, "/exec?") || strings.Contains(path, "/forward?") {
			status = c.abandonExec(caller, path)
		} else {
			status = c.readOrAbandon(caller, path)
		}
		return missingUnless(status != http.StatusTooManyRequests && status != http.StatusServiceUnavailable, "status %d", status)
	})
	return status
}

// readOrAbandon reads a whole response, or only the header of an event stream.
func (c *testCluster) readOrAbandon(caller *http.Client, path string) int {
	response, err := caller.Get(c.gangdURL + path)
	must(c.t, err)
	defer response.Body.Close()
	if response.Header.Get("Content-Type") != "text/event-stream" {
		_, err = io.Copy(io.Discard, response.Body)
		must(c.t, err)
	}
	return response.StatusCode
}

// abandonExec disconnects after the first message, without a closing handshake.
func (c *testCluster) abandonExec(caller *http.Client, path string) int {
	ctx, cancel := context.WithTimeout(c.t.Context(), waitTimeout)
	defer cancel()
	conn, response, err := websocket.Dial(ctx, c.gangdURL+path, &websocket.DialOptions{HTTPClient: caller})
	if response == nil {
		c.t.Fatal(err)
	}
	if err == nil {
		defer conn.CloseNow()
		_, _, err = conn.Read(ctx)
		must(c.t, err)
	}
	return response.StatusCode
}

// routeObjects creates the objects that the routes refer to, and returns a replacer from each route to a concrete
// path. The cluster must have one eligible node.
func (c *testCluster) routeObjects(owner user) *strings.Replacer {
	t := c.t
	submit := func(file string) client.Gang {
		accepted, err := c.clientAs(owner.tenant+".token").SubmitFile(t.Context(), []byte(file))
		must(t, err)
		return accepted.Gangs[0]
	}
	finishedVideo := owner.requestVideo("", "a red ball")
	succeeded := submit(gangFile("succeeds", "gpus = 1\narray = \"0\"", pacedParams(0)))
	failed := submit(gangFile("fails", "gpus = 1", pacedParams(0)+`fail = { class = "planned", message = "planned" }`))

	model := t.TempDir()
	weights := []byte("weights")
	must(t, os.WriteFile(filepath.Join(model, "weights"), weights, 0o644))
	c.run("gangd", "model", "push", "leaks", model)
	t.Cleanup(func() { c.run("gangd", "model", "remove", "-all", "leaks") })
	must(t, os.Chmod(filepath.Dir(c.dir), 0o711)) // so that the tenant's user can enter it
	c.run("nomad", "job", "run", "jobspecs/custom/custom.nomad.hcl")
	t.Cleanup(func() { c.run("nomad", "job", "stop", "-purge", "-detach", "custom") })

	c.awaitState(gang.ID(succeeded.ID), waitTimeout, gang.Succeeded)
	c.awaitState(gang.ID(failed.ID), waitTimeout, gang.Failed)
	must(t, c.get("/v1/gangs/"+succeeded.ID, &succeeded))
	owner.awaitEnd(finishedVideo.ID, waitTimeout)

	// This gang fills the node, so that its event stream and that of the next video stay open.
	upload, err := c.clientAs(owner.tenant+".token").Upload(t.Context(), []byte("code"))
	must(t, err)
	running := submit("gang \"sleeps\" {\ntemplate = \"custom\"\ngpus = 8\ncheckpoint { every = \"1s\" }\n" +
		"files = { code = \"" + upload.ID + "\" }\n" +
		"args = [\"-c\", \"echo saved > $GANGD_CHECKPOINT_DIR/state; exec sleep infinity\"]\n}")
	t.Cleanup(func() {
		c.run("gangd", "cancel", running.ID)
		c.awaitIdle(waitTimeout)
	})
	c.awaitState(gang.ID(running.ID), waitTimeout, gang.Running)
	var saved client.CheckpointFiles
	c.eventually(waitTimeout, "the gang has a checkpoint", func() string {
		err := c.get("/v1/gangs/"+running.ID+"/checkpoint", &saved)
		return missingUnless(err == nil, "%v", err)
	})
	queuedVideo := owner.requestVideo("", "a blue ball")
	t.Cleanup(func() {
		if v := owner.video(queuedVideo.ID); v.Outcome != nil {
			t.Errorf("the queued video has ended, so its streams were not abandoned: %+v", v)
		}
		must(t, owner.call("POST", "/v1/videos/"+queuedVideo.ID+"/cancel", "", nil, new(client.Video)))
	})
	c.eventually(waitTimeout, "the other lanes close", func() string {
		n := len(c.keepers())
		return missingUnless(n == 1, "%d keepers run", n)
	})

	return strings.NewReplacer( // the first match wins
		"/gangs/{id}/exec", "/gangs/"+running.ID+"/exec?command=sh&command=-c&command=echo%3Bsleep+infinity",
		"/gangs/{id}/forward", "/gangs/"+running.ID+"/forward?port=6006",
		"/gangs/{id}/checkpoint/content", "/gangs/"+running.ID+"/checkpoint/content?key="+saved.Files[0].Key,
		"/gangs/{id}/checkpoint", "/gangs/"+running.ID+"/checkpoint",
		"/gangs/{id}/output/content", "/gangs/"+succeeded.ID+"/output/content?key="+succeeded.Artifact.Key,
		"/gangs/{id}/partial-output/content", "/gangs/"+succeeded.ID+"/partial-output/content?key="+succeeded.Artifact.Key,
		"/gangs/{id}/project/content", "/gangs/"+running.ID+"/project/content?key="+running.Spec.Overrides.Files["code"].Key,
		"/gangs/{id}/events", "/gangs/"+running.ID+"/events",
		"/gangs/{id}/failure", "/gangs/"+failed.ID+"/failure",
		"/gangs/{id}", "/gangs/"+succeeded.ID,
		"/arrays/{id}", "/arrays/"+succeeded.Array.ID,
		"/videos/{id}/events", "/videos/"+queuedVideo.ID+"/events",
		"/videos/{id}", "/videos/"+finishedVideo.ID,
		"/models/{id}", "/models/ddim",
		"/models/{name}", "/models/leaks",
		"/nodes/{name}", "/nodes/client-0",
		"{sha256}", fmt.Sprintf("%x", sha256.Sum256(weights)),
	)
}

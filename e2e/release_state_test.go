package e2e

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"strings"
	"time"

	"github.com/gangd/gangd/e2e/compat"
	"github.com/gangd/gangd/internal/gang"
)

// fixtures holds what the release stored and served.
const fixtures = "compat/testdata/6e0c557"

// recordedExchange is a request with the release's response: decoded JSON, or
// the SHA-256 of any other body.
type recordedExchange struct {
	Request, Body string
	Headers       map[string]string
	Status        int
	Response      any
}

func (c *testCluster) recordedExchanges(name string) (all []recordedExchange) {
	text, err := os.ReadFile(filepath.Join(fixtures, name))
	must(c.t, err)
	must(c.t, json.Unmarshal(text, &all))
	return all
}

// resend sends a request with its own token, or else as the operator.
func (c *testCluster) resend(e recordedExchange) (status int, body []byte) {
	method, target, _ := strings.Cut(e.Request, " ")
	request, err := http.NewRequest(method, c.gangd+target, strings.NewReader(e.Body))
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

// respondsAsReleased allows new fields, other sentences and newly signed links.
// Node names come from Nomad, which no longer knows the recorded node.
func (c *testCluster) respondsAsReleased(e recordedExchange) {
	status, body := c.resend(e)
	var response any
	if json.Unmarshal(body, &response) != nil {
		response = fmt.Sprintf("%x", sha256.Sum256(body))
	}
	if status != e.Status {
		c.t.Errorf("%s: status was %d, is %d: %v", e.Request, e.Status, status, response)
		return
	}
	for _, lost := range compat.Missing(e.Response, response, "message", "why", "reason", "links", "node_name") {
		c.t.Errorf("%s: %s", e.Request, lost)
	}
}

// restoreReleasedState replaces the cluster's state with the release's Consul
// export and blob directory, as after the loss of all nodes.
func (c *testCluster) restoreReleasedState() {
	c.idle(time.Minute)
	c.agent("stop", "gangd-0")
	c.run("consul", "kv", "delete", "-recurse", "gangd/")
	c.run("consul", "kv", "import", "@"+filepath.Join("e2e", fixtures, "consul.json"))
	_, releasedUsage := c.accounts()
	blobs := filepath.Join(c.dir, "../blob")
	must(c.t, os.RemoveAll(blobs))
	must(c.t, os.CopyFS(blobs, os.DirFS(filepath.Join(fixtures, "blob"))))
	c.agent("start", "gangd-0")
	c.eventually(time.Minute, "the agent has read the records", func() string {
		if err := c.get("/v1/videos", new(any)); err != nil {
			return err.Error()
		}
		return ""
	})
	// The list of tokens changes when the nodes get new ones.
	recorded := c.recordedExchanges("responses.json")
	for _, e := range recorded {
		if e.Request == "GET /v1/tokens" {
			c.respondsAsReleased(e)
		}
	}
	for _, node := range []string{"client-0", "client-1"} {
		file := filepath.Join(c.dir, node, "gangd.token")
		must(c.t, os.Remove(file))
		c.run("gangd", "token", "create", "-node", node, "-out", file)
	}
	c.awaitNodes()
	c.finishReleasedWork(c.recordedExchanges("live.json"))
	for _, e := range recorded {
		if e.Request != "GET /v1/tokens" {
			c.respondsAsReleased(e)
		}
	}
	c.usageMatchesLedger(releasedUsage)
	if _, metrics := c.resend(recordedExchange{Request: "GET /metrics"}); !strings.Contains(string(metrics), "\ngangd_faults_total 0\n") ||
		!strings.Contains(string(metrics), "\ngangd_video_faults_total 0\n") {
		c.t.Error("the agent counted faults in the released state")
	}
}

// finishReleasedWork runs what was live: a running, a queued and a held gang
// with the same result, and a video.
func (c *testCluster) finishReleasedWork(live []recordedExchange) {
	for _, e := range live {
		kept := make(map[string]any)
		for _, field := range []string{"id", "spec", "accepted", "seq", "held", "tenant", "tier", "prompt", "metadata", "created_at", "gang"} {
			if value, present := e.Response.(map[string]any)[field]; present {
				kept[field] = value
			}
		}
		e.Response = kept
		c.respondsAsReleased(e)
	}
	c.run("gangd", "cancel", "occupant") // it kept the others waiting
	id := func(i int) gang.ID { return gang.ID(path.Base(live[i].Request)) }
	running, queued, held := id(0), id(1), id(2)
	want := film{sha256: c.reaches(queued, 2*time.Minute, gang.Succeeded).Artifact.SHA256}
	c.run("gangd", "release", string(held))
	c.succeedsAs(held, 1, want)
	c.succeedsAs(running, 2, want)
	if first := c.status(running).Attempts[0]; first.SavedStep < 12 {
		c.t.Errorf("the release's checkpoint was not used: %+v", first)
	}
	c.eventually(time.Minute, "the live video completes", func() string {
		var video struct{ Stage string }
		if must(c.t, c.get(strings.TrimPrefix(live[3].Request, "GET "), &video)); video.Stage != "succeeded" {
			return "it is " + video.Stage
		}
		return ""
	})
}

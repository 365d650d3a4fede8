package e2e

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/store/blob/blobtest"
)

const weightsTimeout = 4 * time.Minute

func weightsBytes() int64 { return scaled[int64](64, 256) << 20 }

// TestWeights distributes models from S3 to eight nodes.
func TestWeights(t *testing.T) {
	waitInQueue(t)
	origin := newWeightsOrigin(t)
	c := startCluster(t, clusterOptions{basePort: 16000, clients: 8, agents: 2, env: blobtest.Credentials, vars: map[string]string{"blob_url": origin.url, "gpus_per_node": "1", "ready_timeout": "4m"}})
	c.run("nomad", "job", "run", "e2e/testdata/compare-weights.nomad.hcl")
	c.runSubtests(t,
		subtest{name: "one origin copy", run: origin.testOneCopy},
		subtest{name: "origin outage and modified cache", run: origin.testOutageAndDamage},
		subtest{name: "corrupt peer, dead peer and failover", run: origin.testDownloadFaults},
	)
}

// weightsOrigin is an S3 server that counts the bytes of weights that it sends, and can withhold them.
type weightsOrigin struct {
	url      string
	s3       *blobtest.S3
	sent     atomic.Int64
	down     atomic.Bool
	withheld sync.Map // maps a piece's hash to a channel that is closed to release the piece
}

func newWeightsOrigin(t *testing.T) *weightsOrigin {
	o := &weightsOrigin{s3: blobtest.StartS3(t)}
	server := httptest.NewServer(o)
	t.Cleanup(server.Close)
	bucket, _, _ := strings.Cut(o.s3.URL, "endpoint=")
	o.url = bucket + "endpoint=" + server.URL
	return o
}

func (o *weightsOrigin) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodGet || !strings.Contains(r.URL.Path, "/weights/") {
		o.s3.ServeHTTP(w, r)
		return
	}
	if o.down.Load() {
		blobtest.Refuse(http.StatusServiceUnavailable, "ServiceUnavailable")(nil, w, r)
		return
	}
	if released, ok := o.withheld.Load(path.Base(r.URL.Path)); ok {
		select {
		case <-released.(chan struct{}):
		case <-r.Context().Done():
			return
		}
	}
	o.s3.ServeHTTP(countedResponse{w, &o.sent}, r)
}

type countedResponse struct {
	http.ResponseWriter
	bytes *atomic.Int64
}

func (w countedResponse) Write(p []byte) (int, error) {
	n, err := w.ResponseWriter.Write(p)
	w.bytes.Add(int64(n))
	return n, err
}

func (o *weightsOrigin) requireSentAtMost(t *testing.T, limit float64) {
	t.Helper()
	copies := float64(o.sent.Load()) / float64(weightsBytes())
	t.Logf("the origin sent %.2f copies", copies)
	if copies < 1 || copies > limit {
		t.Errorf("want the origin to send between 1 and %.1f copies", limit)
	}
}

// pushedModel is a model in the registry, with its original directory.
type pushedModel struct {
	*testCluster
	name, source string
	file         weights.File
}

func (o *weightsOrigin) push(c *testCluster, name string, bytes int64) pushedModel {
	m := pushedModel{testCluster: c, name: name, source: c.t.TempDir()}
	hasher := weights.NewHasher()
	f, err := os.Create(filepath.Join(m.source, "model.safetensors"))
	must(c.t, err)
	var seed [32]byte
	copy(seed[:], name)
	_, err = io.CopyN(io.MultiWriter(f, hasher), rand.NewChaCha8(seed), bytes)
	must(c.t, errors.Join(err, f.Close()))
	m.file = hasher.File("model.safetensors")
	c.run("gangd", "model", "push", name, m.source)
	o.sent.Store(0)
	return m
}

// submitComparison submits a gang whose members compare their model directory with the original.
func (m pushedModel) submitComparison(nodes int) gang.ID {
	return m.submit(fmt.Sprintf("gang %q {\n template = \"compare-weights\"\n model = %[1]q\n gpus = %d\n params = { original = %q }\n}\n", m.name, nodes, m.source))
}

func (m pushedModel) requireSuccess(id gang.ID) ganginfo.Status {
	m.t.Helper()
	s := m.awaitState(id, weightsTimeout, gang.Succeeded)
	if s.Failures > 0 {
		m.t.Errorf("gang %s spent %d retries: %+v", id, s.Failures, s.Attempts)
	}
	return s
}

func (m pushedModel) awaitWeightsWait(id gang.ID, text string) {
	m.t.Helper()
	m.eventually(weightsTimeout, "the gang waits with "+text, func() string {
		if s := m.status(id); s.Code != client.WaitWeights || !strings.Contains(s.Reason, text) {
			return fmt.Sprintf("the gang is %s: %s: %s", s.State, s.Code, s.Reason)
		}
		return ""
	})
}

// awaitCopies waits until the given number of nodes each have at least the given bytes, and either have a source or are ready.
func (m pushedModel) awaitCopies(nodes int, bytes int64) (copies []client.VersionCopy) {
	m.t.Helper()
	m.eventually(weightsTimeout, fmt.Sprintf("%d nodes have %d bytes", nodes, bytes), func() string {
		var model client.RegistryModel
		if err := m.get("/v1/registry/models/"+m.name, &model); err != nil {
			return err.Error()
		}
		copies = model.Versions[0].Usage.Nodes
		behind := func(c client.VersionCopy) bool { return c.Bytes < bytes || c.Source == "" && c.State != "ready" }
		if len(copies) != nodes || slices.ContainsFunc(copies, behind) {
			return fmt.Sprintf("%+v", copies)
		}
		return ""
	})
	return copies
}

// overwrite damages the start of a node's copy, which is in "partial" or "files".
func (m pushedModel) overwrite(node, subdir string) {
	name := filepath.Join(m.dir, node, "weights", subdir, m.file.ID())
	must(m.t, os.Chmod(name, 0o644))
	f, err := os.OpenFile(name, os.O_WRONLY, 0)
	must(m.t, err)
	_, err = f.WriteString("not the weights")
	must(m.t, errors.Join(err, f.Close()))
}

func (o *weightsOrigin) testOneCopy(t *testing.T, c *testCluster) {
	m := o.push(c, "first", weightsBytes())
	m.requireSuccess(m.submitComparison(8))
	o.requireSentAtMost(t, 1.5)
	for _, source := range []string{"origin", "peer"} {
		series := fmt.Sprintf("gangd_weights_downloaded_bytes_total{source=%q}", source)
		copies := (c.metric(0, series) + c.metric(1, series)) / float64(weightsBytes())
		// A node that reconnects loses a report, so the exact count is not guaranteed.
		t.Logf("%s: %.2f copies", series, copies)
		if copies == 0 {
			t.Errorf("%s counts nothing", series)
		}
	}
}

func (o *weightsOrigin) testOutageAndDamage(t *testing.T, c *testCluster) {
	m := o.push(c, "small", 1<<20)
	o.down.Store(true)
	defer o.down.Store(false)
	id := m.submitComparison(8)
	m.awaitWeightsWait(id, "cannot read the blob store")
	t.Log(c.run("gangd", "explain", string(id)))
	m.requireSuccess(c.submit(gangFile("meanwhile", "gpus = 1", briefParams)))
	o.down.Store(false)
	m.requireSuccess(id)

	m.overwrite("client-3", "files")
	s := m.requireSuccess(m.submitComparison(8))
	if !slices.ContainsFunc(s.Attempts, func(a gang.Attempt) bool { return a.Failure == "weights_unusable" }) {
		t.Errorf("the modified copy was not noticed: %+v", s.Attempts)
	}
}

// testDownloadFaults withholds most of the model, so that every fault happens in the middle of the download.
func (o *weightsOrigin) testDownloadFaults(t *testing.T, c *testCluster) {
	available := weightsBytes() / 4
	m := o.push(c, "second", weightsBytes())
	released := make(chan struct{})
	for _, piece := range m.file.Pieces[available/weights.PieceBytes:] {
		o.withheld.Store(piece, released)
	}
	// One node gets a head start, so that its copy can be damaged before the others read it.
	c.run("gangd", "model", "prefetch", "-detach", "-node", "client-0", m.name)
	m.awaitCopies(1, available)
	m.overwrite("client-0", "partial")
	c.run("gangd", "model", "prefetch", "-detach", m.name)
	id := m.submitComparison(7)
	copies := m.awaitCopies(8, available)
	m.awaitWeightsWait(id, "25%")
	t.Log(c.run("gangd", "status", string(id)), c.run("gangd", "model", "status", m.name))

	reader := slices.IndexFunc(copies, func(c client.VersionCopy) bool { return c.Source == weights.Origin })
	c.killNode(copies[max(0, reader)].Name)
	agents := &failoverCluster{testCluster: c}
	leader := agents.leader()
	c.controlAgent("kill", leader)
	if leader == "gangd-0" {
		c.gangdURL = c.addressOf(1)
	}
	close(released)
	m.awaitCopies(7, weightsBytes())
	m.requireSuccess(id)
	o.requireSentAtMost(t, 3)
	if now := agents.leader(); now == leader {
		t.Errorf("%s still leads", now)
	}
	if log, _ := os.ReadFile(filepath.Join(c.dir, "logs", leader+".log")); !strings.Contains(string(log), "piece 0 of model.safetensors is corrupt") {
		t.Error("no node received corrupt data")
	}
}

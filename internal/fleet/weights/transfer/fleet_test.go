package transfer

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/fleet/weights/cache"
	"github.com/gangd/gangd/internal/fleet/weights/tree"
	"github.com/gangd/gangd/internal/store/blob"
)

// fleet connects real nodes to a real planner. It passes their messages directly instead of over the link.
type fleet struct {
	testing.TB
	blobURL string
	store   *blob.Store
	planner *tree.Planner
	nodes   map[string]*Node
}

func newFleet(t testing.TB, blobURL string, s weights.Settings, nodes ...string) *fleet {
	store, err := blob.Open(t.Context(), blobURL)
	must(t, err)
	t.Cleanup(func() { store.Close() })
	f := &fleet{TB: t, blobURL: blobURL, store: store, nodes: make(map[string]*Node)}
	f.planner = tree.New(s, tree.Hooks{Busy: func(string) bool { return false }, Ready: func(string, string, bool) {}})
	for _, id := range nodes {
		f.start(id, t.TempDir())
	}
	return f
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func loopback(context.Context) (string, error) { return "127.0.0.1", nil }

func (f *fleet) start(id, dir string) (stop func()) {
	n := New(Config{Dir: dir, Host: loopback, TLS: true, Log: hclog.New(&hclog.LoggerOptions{Name: id, Level: hclog.Warn, Output: f.Output()})})
	ctx, cancel := context.WithCancel(f.Context())
	var running sync.WaitGroup
	running.Go(func() { n.Run(ctx) })
	f.Cleanup(running.Wait)
	<-n.Changed()
	f.nodes[id] = n
	f.planner.ApplyReport(time.Now(), tree.Node{ID: id, Name: id}, *n.Report())
	return func() { cancel(); running.Wait() }
}

func (f *fleet) put(prefix string, data []byte) string {
	a, err := f.store.PutContent(f.Context(), prefix, bytes.NewReader(data), "", "application/octet-stream")
	must(f, err)
	return a.SHA256
}

// push stores a version with one file of random bytes.
func (f *fleet) push(path string, size int) (digest string, file weights.File) {
	random := rand.NewChaCha8([32]byte{})
	buffer := make([]byte, weights.PieceBytes)
	file = weights.File{Path: path, Bytes: int64(size)}
	for ; size > 0; size -= len(buffer) {
		piece := buffer[:min(size, len(buffer))]
		random.Read(piece)
		file.Pieces = append(file.Pieces, f.put(weights.PiecePrefix, piece))
	}
	data, _ := (&weights.Manifest{Format: weights.Format, Files: []weights.File{file}}).Encode()
	return f.put(weights.ManifestPrefix, data), file
}

// runUntil relays reports and orders until every copy of a version satisfies done.
func (f *fleet) runUntil(digest string, done func(weights.NodeStatus) bool) {
	f.Helper()
	pending := func(s weights.NodeStatus) bool { return !done(s) }
	for deadline := time.Now().Add(5 * time.Minute); slices.ContainsFunc(f.planner.Nodes(digest), pending); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			f.Fatalf("timed out; the copies are %+v", f.planner.Nodes(digest))
		}
		for id, n := range f.nodes {
			select {
			case <-n.Changed():
				f.planner.ApplyReport(time.Now(), tree.Node{ID: id, Name: id}, *n.Report())
			default:
			}
		}
		for _, d := range f.planner.Plan(time.Now()) {
			d.Order.BlobURL = f.blobURL
			f.nodes[d.Node].SetOrder(d.Order)
		}
	}
}

func (f *fleet) requestDownloads(digest string, nodes ...string) {
	for _, id := range nodes {
		f.planner.RequestDownload(time.Now(), id, digest, 0)
	}
}

func (f *fleet) fetch(digest string, nodes ...string) {
	f.Helper()
	f.requestDownloads(digest, nodes...)
	f.runUntil(digest, func(s weights.NodeStatus) bool { return s.State == weights.Ready })
}

// runnerPath returns the path at which a runner would find the file.
func (f *fleet) runnerPath(id, digest string, file weights.File) string {
	f.Helper()
	lease, err := cache.Acquire(f.nodes[id].cfg.Dir, digest)
	must(f, err)
	defer lease.Close()
	return filepath.Join(lease.Dir, file.Path)
}

func (f *fleet) checkContent(digest string, file weights.File) {
	f.Helper()
	for id := range f.nodes {
		content, err := os.ReadFile(f.runnerPath(id, digest, file))
		must(f, err)
		h := weights.NewHasher()
		h.Write(content)
		if h.File(file.Path).ID() != file.ID() {
			must(f, fmt.Errorf("node %s has the wrong content", id))
		}
	}
}

package command

import (
	"context"
	"math/rand/v2"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api"
	"github.com/gangd/gangd/internal/command/internal/commandtest"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/fleet/registry"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
)

// modelCluster has one node with every version, and one with a full disk.
type modelCluster struct{ registry.Cluster }

func (modelCluster) Commit(_ context.Context, b []gang.Batch) (int, error) { return len(b), nil }

func (modelCluster) Prefetch(context.Context, weights.Prefetch) error { return nil }

func (modelCluster) Declare(context.Context, catalog.Declaration) error { return nil }

func (modelCluster) Warmth(context.Context, string) (catalog.Warmth, error) {
	return catalog.Warmth{NoRunner: true}, nil
}

func (modelCluster) WhyBroken(context.Context, string, int64) (string, error) { return "", nil }

func (modelCluster) TypicalGang(string) gang.Spec { return gang.Spec{} }

func (modelCluster) Usage(context.Context, string) (u catalog.Usage, _ error) {
	u.Nodes = []weights.NodeStatus{{Name: "gpu-0", State: weights.Ready}, {Name: "gpu-1", State: weights.Failed, Reason: "the disk is full"}}
	return u, nil
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startRegistry serves the real API and registry on a blob store in dir.
func startRegistry(t *testing.T, dir string) (address string) {
	blobs, err := blob.Open(t.Context(), "file://"+dir)
	noError(t, err)
	models := registry.New(registry.Config{
		Blobs: blobs, Cluster: modelCluster{}, Log: hclog.NewNullLogger(),
		Load: func(context.Context, string) (map[string][]byte, error) { return nil, nil },
	})
	var leading sync.WaitGroup
	leading.Go(func() { models.Lead(t.Context(), modelCluster{}) })
	t.Cleanup(leading.Wait)
	server, err := api.New(api.Options{Scheduler: &fakeScheduler{}, Models: models, Registry: prometheus.NewRegistry(), Log: hclog.NewNullLogger()})
	noError(t, err)
	listener := httptest.NewServer(server.Handler())
	t.Cleanup(listener.Close)
	return listener.URL
}

// modelTree creates files, and links where the content starts with "->".
func modelTree(t *testing.T, files map[string]string) string {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	noError(t, err)
	for name, content := range files {
		name = filepath.Join(dir, name)
		noError(t, os.MkdirAll(filepath.Dir(name), 0o755))
		if target, isLink := strings.CutPrefix(content, "->"); isLink {
			noError(t, os.Symlink(target, name))
		} else {
			noError(t, os.WriteFile(name, []byte(content), 0o644))
		}
	}
	return dir
}

func TestModelCommands(t *testing.T) {
	t.Parallel()
	const hub = "models--org--wan/"
	address := startRegistry(t, t.TempDir())
	dir := modelTree(t, map[string]string{
		"plain/config.json": "{}", "plain/vae/weights": "first", "plain/.git/HEAD": "skipped", "plain/.cache/huggingface/lock": "skipped",
		"plain/.gangd-download": "skipped", "plain/.gangd-earlier.a/weights": "skipped", "plain/checkpoint.gangd-partial/a": "skipped",
		hub + "refs/main": "c2\n", hub + "blobs/0": "{}", hub + "blobs/1": "first", hub + "blobs/2": "second",
		hub + "snapshots/c1/config.json": "->../../blobs/0", hub + "snapshots/c1/vae/weights": "->../../../blobs/1",
		hub + "snapshots/c2/config.json": "->../../blobs/0", hub + "snapshots/c2/vae/weights": "->../../../blobs/2", hub + "snapshots/c2/empty": "",
		hub + "snapshots/c3/weights": "->../../blobs/missing",
		"escape/link":                "->../plain/config.json", "empty/.git/HEAD": "", "lfs/weights": "version https://git-lfs.github.com/spec/v1\n",
	})
	var all strings.Builder
	var pushed string
	for _, line := range []string{
		"-h", "list", "push org/wan DIR/plain", "push org/wan DIR/" + hub + "snapshots/c1", "push org/wan DIR/" + hub,
		"push org/wan -revision c3 DIR/" + hub, "push org/wan -revision v9 DIR/" + hub,
		"push wan DIR/escape", "push wan DIR/empty", "push wan DIR/lfs", "push wan DIR/absent", "push ../wan DIR/plain", "push wan",
		"list", "status wan", "status PUSHED", "prefetch PUSHED", "rollout org/wan", "rollout PUSHED -warm 2",
		"rollout PUSHED -nodes 1 -percent 25", "remove PUSHED", "promote org/wan", "rollback org/wan", "rollback org/wan",
		"remove org/wan", "remove PUSHED", "remove -all org/wan",
	} {
		s := session{address: address, args: strings.Fields("model " + strings.NewReplacer("DIR", dir, "PUSHED", pushed).Replace(line))}
		code, out, errOut := runCLI(t.Context(), s)
		switch {
		case code == exit.OK && s.args[1] == "push":
			pushed = strings.TrimSpace(out)
		case code == exit.OK && s.args[1] == "rollout":
			errOut = "" // the phases that the command saw depend on timing
		case strings.Contains(out, "Pushed"): // the width of this column depends on timing
			out = regexp.MustCompile(`(Pushed|\S+ ago) *`).ReplaceAllString(out, "WHEN  ")
		}
		all.WriteString(transcript(s, code, out, errOut))
	}
	commandtest.CompareGolden(t, "model", strings.ReplaceAll(all.String(), dir, "DIR"))
}

func TestPush_ResumesWithinAFileAndRepairs(t *testing.T) {
	t.Parallel()
	data := make([]byte, 10*weights.PieceBytes+1)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	store := t.TempDir()
	dir := modelTree(t, map[string]string{"weights": string(data)})
	c, err := client.New(client.Config{Address: startRegistry(t, store)})
	noError(t, err)
	var before, after client.PushProgress
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	if _, err := c.PushModel(ctx, "wan", dir, client.PushOptions{Progress: func(p client.PushProgress) { before = p; interrupt() }}); err == nil {
		t.Fatal("the interrupted push succeeded")
	}
	_, err = c.PushModel(t.Context(), "wan", dir, client.PushOptions{Progress: func(p client.PushProgress) { after = p }})
	noError(t, err)
	if before.Uploaded == 0 || after.Done != int64(len(data)) || before.Uploaded+after.Uploaded > after.Total {
		t.Errorf("the pushes ended at %+v and %+v, want no piece sent twice", before, after)
	}
	last := data[len(data)-1:]
	piece := filepath.Join(store, weights.PieceKey(weights.Sum(last)))
	noError(t, os.Remove(piece))
	noError(t, os.WriteFile(piece, []byte{^last[0]}, 0o644))
	_, err = c.PushModel(t.Context(), "wan", dir, client.PushOptions{Repair: true})
	noError(t, err)
	if got, _ := os.ReadFile(piece); string(got) != string(last) {
		t.Errorf("the repaired piece is %x, want %x", got, last)
	}
}

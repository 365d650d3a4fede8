package lifetime

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/store/archive"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/checkpoint"
	"github.com/gangd/gangd/internal/store/ranklog"
	"github.com/gangd/gangd/internal/store/upload"
)

var defaultRetention = Retention{Gangs: 90 * day, Logs: 7 * day}

// cluster is a real blob store, with a map for Consul and a clock that tests advance.
type cluster struct {
	*Service
	t     *testing.T
	dir   string
	clock time.Time
	seq   uint64

	mu     sync.Mutex
	consul map[gang.ID]ganginfo.Status
	// lookups counts the calls of Gang.
	lookups int
}

func newCluster(t *testing.T, retention Retention) *cluster {
	c := &cluster{t: t, dir: t.TempDir(), clock: time.Now(), consul: make(map[gang.ID]ganginfo.Status)}
	store, err := blob.Open(t.Context(), "file://"+c.dir)
	c.must(err)
	t.Cleanup(func() { store.Close() })
	c.Service = &Service{store: store}
	c.failOver(retention)
	c.must(c.Upgrade(t.Context()))
	return c
}

func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) failOver(retention Retention) {
	c.Service = New(c.store, c, retention, func() time.Time { return c.clock })
}

// advance advances the clock, and runs the leader's periodic work until it has settled.
func (c *cluster) advance(d time.Duration) {
	c.t.Helper()
	c.clock = c.clock.Add(d)
	c.must(c.Expire(c.t.Context()))
	for range 4 {
		c.clock = c.clock.Add(settleTime + time.Second)
		c.must(c.Step(c.t.Context()))
	}
}

func (c *cluster) Gang(ctx context.Context, id gang.ID) (ganginfo.Status, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lookups++
	if g, ok := c.consul[id]; ok {
		return g, nil
	}
	return c.archive.Find(ctx, id)
}

func (c *cluster) EndedGangs(context.Context) (ganginfo.EndedGangs, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	ended := ganginfo.EndedGangs{At: make(map[gang.ID]int64)}
	for id, g := range c.consul {
		if g.State.Terminal() {
			ended.At[id] = g.Times.Ended
		}
	}
	return ended, nil
}

func (c *cluster) References(context.Context) (ganginfo.References, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	refs := ganginfo.References{Gangs: make(map[gang.ID]bool), Uploads: make(map[string]bool)}
	for id, g := range c.consul {
		refs.Gangs[id] = true
		for _, key := range g.Spec.UploadKeys() {
			refs.Uploads[key] = true
		}
	}
	return refs, nil
}

func (c *cluster) Inherited(_ context.Context, source gang.ID) (bool, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, g := range c.consul {
		if slices.Contains(runOf(&g).sources, source) {
			return true, nil
		}
	}
	return false, nil
}

func (c *cluster) Withdraw(ctx context.Context, r *gang.Record, remove func() error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if g, ok := c.consul[r.ID]; ok {
		if !g.State.Terminal() {
			return gang.ErrInUse
		}
		if err := (Archive{c.archive}).Keep(ctx, g); err != nil {
			return err
		}
		delete(c.consul, r.ID)
	}
	return remove()
}

func (c *cluster) archiveAll() {
	for _, g := range c.consul {
		if err := c.Withdraw(c.t.Context(), &g.Record, func() error { return nil }); !errors.Is(err, gang.ErrInUse) {
			c.must(err)
		}
	}
}

// option modifies a gang that is being created.
type option func(*cluster, *ganginfo.Status)

// addEnded adds a gang to Consul that belongs to tenant acme, has just failed, and has logs.
func (c *cluster) addEnded(name string, options ...option) ganginfo.Status {
	c.seq += gang.SeqStep
	g := ganginfo.Status{Spec: &gang.Spec{Name: name}, Record: gang.Record{
		ID: gang.NewID(name, gang.Unique(c.seq)), Seq: c.seq, State: gang.Failed, Tenant: "acme", Attempt: 1,
		Accepted: gang.Millis(c.clock), Times: gang.Times{Ended: gang.Millis(c.clock)},
	}}
	for _, apply := range options {
		apply(c, &g)
	}
	c.write(ranklog.Prefix(g.ID, g.Accepted, 1), "log")
	c.consul[g.ID] = g
	return g
}

func (c *cluster) write(prefix, content string) gang.Artifact {
	a, err := c.store.PutContent(c.t.Context(), prefix, strings.NewReader(content), "", "text/plain")
	c.must(err)
	return a
}

func withOutput(c *cluster, g *ganginfo.Status) { c.write(gang.ResultPrefix(g.ID), "output") }

func withCheckpoint(c *cluster, g *ganginfo.Status) {
	_, err := checkpoint.Put(c.t.Context(), c.store, checkpoint.Point{Gang: g.ID, Attempt: 1, Step: 1}, 0, strings.NewReader("checkpoint"))
	c.must(err)
	g.HasCheckpointData = true
	g.Saved = []gang.Saved{{Attempt: 1, Step: 1}}
}

func withProject(c *cluster, g *ganginfo.Status) {
	part, err := upload.Store{Blobs: c.store, DailyBytes: 100}.Put(c.t.Context(), c.clock, g.Tenant, strings.NewReader("project"))
	c.must(err)
	g.Spec.Overrides = &gang.Overrides{Project: []gang.Artifact{part}}
}

func withRetain(retain time.Duration) option {
	return func(_ *cluster, g *ganginfo.Status) {
		g.Spec.Checkpoint = &gang.Checkpoint{Retain: &retain}
		g.RetainedUntil = g.Times.Ended + retain.Milliseconds()
	}
}

func resuming(source ganginfo.Status) option {
	return func(_ *cluster, g *ganginfo.Status) { g.Inherit(&source.Record) }
}

func inState(state gang.State) option {
	return func(_ *cluster, g *ganginfo.Status) { g.State = state }
}

func asArrayElement(array gang.ID, index, size int) option {
	return func(_ *cluster, g *ganginfo.Status) {
		g.ID = array.Element(index)
		g.Array = &gang.ArrayElement{ID: array, Index: index, Size: size}
		g.Spec.Array = fmt.Sprintf("0-%d", size-1)
	}
}

// checkRemaining compares a gang's remaining data with a list such as "record logs".
func (c *cluster) checkRemaining(g ganginfo.Status, want string) {
	c.t.Helper()
	var left []string
	if _, err := c.Gang(c.t.Context(), g.ID); err == nil {
		left = append(left, "record")
	}
	for _, kind := range [][2]string{
		{"logs", ranklog.GangPrefix(g.ID, g.Accepted)}, {"output", gang.ResultPrefix(g.ID)}, {"checkpoint", checkpoint.Prefix(g.ID)},
	} {
		has, err := c.hasObjects(c.t.Context(), kind[1])
		c.must(err)
		if has {
			left = append(left, kind[0])
		}
	}
	for _, key := range g.Spec.UploadKeys() {
		has, err := c.uploads.Exists(c.t.Context(), key)
		c.must(err)
		if has {
			left = append(left, "project")
		}
	}
	if got := strings.Join(left, " "); got != want {
		c.t.Errorf("%s has %q, want %q", g.ID, got, want)
	}
}

// checkEmptyStore allows only the objects that exist once for an installation.
func (c *cluster) checkEmptyStore() {
	c.t.Helper()
	c.must(filepath.WalkDir(c.dir, func(path string, d fs.DirEntry, err error) error {
		key := strings.TrimPrefix(path, c.dir+"/")
		permanent := !strings.Contains(key, "/") || strings.HasPrefix(key, ".") || key == videoLogsKey || key == "index/ended/lifetime.json"
		if err == nil && !d.IsDir() && !permanent {
			c.t.Errorf("the store still has %s", key)
		}
		return err
	}))
}

func (c *cluster) delete(g ganginfo.Status) {
	c.t.Helper()
	c.must(c.Delete(c.t.Context(), g.ID, g.Tenant))
}

// archiveAsRelease05 archives a gang without anything that this package adds.
func (c *cluster) archiveAsRelease05(g ganginfo.Status) {
	c.must((&archive.Archive{Store: c.store}).Keep(c.t.Context(), g))
	delete(c.consul, g.ID)
}

package checkpoint

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
)

const (
	root         = "checkpoints/"
	manifestName = "manifest.json"
	// extension is the file extension of shards and file contents.
	extension = ".state"
	// parallelTransfers is how many objects are transferred concurrently.
	parallelTransfers = 8
)

// ErrUnusable is wrapped if a committed checkpoint cannot be restored, because one of its objects is missing or does
// not match the manifest.
var ErrUnusable = errors.New("invalid checkpoint")

// Point identifies a checkpoint by its gang, attempt and step.
type Point struct {
	Gang    gang.ID
	Attempt int
	Step    int
}

// Locate returns the point at which one of a gang's checkpoints is stored. An inherited checkpoint is stored under
// the gang that saved it.
func Locate(id gang.ID, s gang.Saved) Point {
	p := Point{id, s.Attempt, s.Step}
	if s.FromGang != "" {
		p = Point{s.FromGang, s.FromAttempt, s.Step}
	}
	if s.Final {
		return FinalPoint(p.Gang, p.Attempt)
	}
	return p
}

// folder returns the key prefix of the checkpoint's objects.
func (p Point) folder() string {
	return fmt.Sprintf("%s%04d-%06d/", gangPrefix(p.Gang), p.Attempt, p.Step)
}

// Key returns the key of the checkpoint's manifest.
func (p Point) Key() string { return p.folder() + manifestName }

// gangPrefix returns the key prefix of all checkpoints of a gang.
func gangPrefix(id gang.ID) string { return root + string(id) + "/" }

// Prefix returns the key prefix of everything that a gang has saved.
func Prefix(id gang.ID) string { return gangPrefix(id) }

// GangOf returns the gang that has saved the checkpoint with the given key.
func GangOf(key string) gang.ID {
	id, _, _ := strings.Cut(strings.TrimPrefix(key, root), "/")
	return gang.ID(id)
}

// pointOf parses the key of an object below a gang's prefix.
func pointOf(id gang.ID, key string) (p Point, ok bool) {
	folder, _, _ := strings.Cut(strings.TrimPrefix(key, gangPrefix(id)), "/")
	attempt, step, _ := strings.Cut(folder, "-")
	a, errA := strconv.Atoi(attempt)
	s, errS := strconv.Atoi(step)
	return Point{id, a, s}, errA == nil && errS == nil
}

// comparePoints orders two points of one gang, oldest first. The attempt takes precedence, because each attempt
// continues from the one before it.
func comparePoints(p, q Point) int {
	return cmp.Or(cmp.Compare(p.Attempt, q.Attempt), cmp.Compare(p.Step, q.Step))
}

// Shard describes the stored object that holds one rank's part of a checkpoint.
type Shard struct {
	Rank   int    `json:"rank"`
	Key    string `json:"key"`
	SHA256 string `json:"sha256"`
	Bytes  int64  `json:"bytes"`
	// Name is the shard's file name, if the rank looks the shard up by name.
	Name string `json:"name,omitempty"`
}

// Manifest lists the shards of a checkpoint, at most one per rank. All of them are in the checkpoint's own folder.
type Manifest struct {
	Gang  gang.ID    `json:"gang"`
	Fence gang.Fence `json:"fence"`
	gang.Saved
	// Model is the digest of the weights with which the checkpoint was saved.
	Model  string  `json:"model,omitempty"`
	Shards []Shard `json:"shards"`
}

// Point returns the checkpoint's point.
func (m Manifest) Point() Point { return Point{m.Gang, m.Attempt, m.Step} }

// check rejects a manifest that refers to objects outside its own checkpoint. The shard list comes from nodes, so it
// is not trusted.
func (m Manifest) check() error {
	ranks := make(map[int]bool)
	for _, s := range m.Shards {
		name, inFolder := strings.CutPrefix(s.Key, m.Point().folder())
		switch {
		case !inFolder || name != s.SHA256+extension && name != s.SHA256+indexExtension || strings.Contains(name, "/"):
			return fmt.Errorf("%q is not a shard of checkpoint %s", s.Key, m.Point().Key())
		case s.Rank < 0 || s.Rank >= gang.MaxGPUs || ranks[s.Rank] || s.Bytes < 0:
			return fmt.Errorf("rank %d's shard has an invalid size (%d bytes) or is a duplicate", s.Rank, s.Bytes)
		}
		ranks[s.Rank] = true
	}
	return nil
}

// Decode parses a JSON manifest, adds extraShards to it, and validates the result. It also parses keys, which must be
// manifest keys of the same gang, and returns their points.
func Decode(text []byte, extraShards []Shard, keys []string) (m Manifest, others []Point, err error) {
	err = json.Unmarshal(text, &m)
	if err == nil {
		m.Shards = append(extraShards, m.Shards...)
		err = m.check()
	}
	if err != nil {
		return m, nil, fmt.Errorf("read the manifest of a checkpoint: %w", err)
	}
	for _, key := range keys {
		p, ok := pointOf(m.Gang, key)
		if !ok || p.Key() != key {
			return m, nil, fmt.Errorf("%q is not a checkpoint key of gang %s", key, m.Gang)
		}
		others = append(others, p)
	}
	return m, others, nil
}

// Put stores the shard of one rank, and returns once it is durable.
func Put(ctx context.Context, store *blob.Store, p Point, rank int, content io.ReadSeeker) (Shard, error) {
	a, err := store.Persistent().PutContent(ctx, p.folder(), content, extension, "application/octet-stream")
	if err != nil {
		return Shard{}, fmt.Errorf("save rank %d's shard of step %d: %w", rank, p.Step, err)
	}
	return Shard{Rank: rank, Key: a.Key, SHA256: a.SHA256, Bytes: a.Bytes}, nil
}

// Commit writes the manifest, which makes the checkpoint exist. All shards must already be durable.
func Commit(ctx context.Context, store *blob.Store, m Manifest) error {
	err := m.checkRestorable(ctx, store)
	if err == nil {
		err = store.Publish(ctx, m.Point().Key(), m)
	}
	if err != nil {
		return fmt.Errorf("commit the checkpoint of step %d: %w", m.Step, err)
	}
	return nil
}

// fetchError describes a failed read of the object at key. For a missing or damaged object it
// puts the cause first and omits the store's details, because users see a truncated message.
func fetchError(key string, err error) error {
	for _, cause := range []error{blob.ErrDamaged, blob.ErrNotFound} {
		if errors.Is(err, cause) {
			return fmt.Errorf("%w: %w: %s", ErrUnusable, cause, key)
		}
	}
	return err
}

// Committed returns up to gang.MaxSaved of the checkpoints of one attempt of a gang, newest first.
func Committed(ctx context.Context, store *blob.Store, id gang.ID, attempt int) ([]gang.Saved, error) {
	l, err := list(ctx, store, id)
	if err != nil {
		return nil, fmt.Errorf("list checkpoints of gang %s: %w", id, err)
	}
	found := slices.DeleteFunc(l.committed, func(p Point) bool { return p.Attempt != attempt || p.Step == finalStep })
	slices.SortFunc(found, func(a, b Point) int { return comparePoints(b, a) })
	saved := make([]gang.Saved, 0, gang.MaxSaved)
	for _, p := range found[:min(len(found), gang.MaxSaved)] {
		var m Manifest
		if err := store.ReadManifest(ctx, p.Key(), &m); errors.Is(err, blob.ErrDamaged) {
			continue // skip it, because a retry cannot help and a gang is waiting for this list
		} else if err != nil {
			return nil, fmt.Errorf("list checkpoints of gang %s: %w", id, err)
		}
		saved = append(saved, m.Saved)
	}
	return saved, nil
}

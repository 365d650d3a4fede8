package simtest

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/checkpoint"
	"github.com/gangd/gangd/internal/store/delivery"
)

// blobs simulates the blob store. Objects are written atomically, and manifests cannot be overwritten.
type blobs struct {
	w *world
	// results holds the manifests of finished gangs. checkpoints and shards hold the checkpoints' manifests and
	// shards, keyed by their blob store keys.
	results     map[gang.ID]msg.Manifest
	checkpoints map[string]checkpoint.Manifest
	shards      map[string]shardData
	// firstArchived holds the first archived status of each gang, and latest holds the most recent one.
	firstArchived, latest map[gang.ID]ganginfo.Status
	delivered             []delivery.Ref
	down                  bool
}

var errStoreDown = errors.New("the store is unavailable")

func newBlobs(w *world) *blobs {
	return &blobs{w: w, results: make(map[gang.ID]msg.Manifest), checkpoints: make(map[string]checkpoint.Manifest), shards: make(map[string]shardData), firstArchived: make(map[gang.ID]ganginfo.Status), latest: make(map[gang.ID]ganginfo.Status)}
}

// publish writes a result's manifest unless one exists, and returns the stored manifest.
func (b *blobs) publish(m msg.Manifest) (msg.Manifest, error) {
	if b.down {
		return m, errStoreDown
	}
	for _, member := range m.Uploading {
		if !slices.Contains(b.delivered, delivery.Ref{Gang: m.Gang, Attempt: m.Attempt, Member: member}) {
			return m, msg.ErrNotUploaded
		}
	}
	if was, has := b.results[m.Gang]; has {
		if string(gang.Encode(was)) == string(gang.Encode(m)) {
			return m, nil
		}
		if !b.w.rolledBack.gangs[m.Gang] {
			b.w.failf("gang %s has a second result: %+v after %+v", m.Gang, m, was)
		}
		b.w.counts["first results that stand"]++
		return was, nil
	}
	b.w.events++
	b.results[m.Gang] = m
	b.w.checkResult(m)
	b.w.checkUploaded(m)
	return m, nil
}

// archive stores a finished gang. It does not overwrite an earlier entry in firstArchived.
func (b *blobs) archive(g ganginfo.Status) error {
	if b.down {
		return errStoreDown
	}
	b.latest[g.ID] = g
	if _, has := b.firstArchived[g.ID]; !has {
		b.firstArchived[g.ID] = g
	}
	return nil
}

// latestRecord returns a gang's record from Consul, or else its latest archived version.
func (b *blobs) latestRecord(id gang.ID) gang.Record {
	key := gang.RecordKey(id)
	if value := b.w.store.value(prefix + key); value != nil {
		r, err := gang.DecodeRecord(key, value)
		b.w.must(err)
		return *r
	}
	return b.latest[id].Record
}

// shardData is one rank's part of a checkpoint.
type shardData struct {
	state gangState
	rank  int
}

func (p shardData) sum() string { return (p.state ^ gangState(p.rank)<<48).sum() }

// put stores a rank's shard.
func (b *blobs) put(p checkpoint.Point, s shardData) (checkpoint.Shard, error) {
	if b.down {
		return checkpoint.Shard{}, errStoreDown
	}
	sum := s.sum()
	out := checkpoint.Shard{Rank: s.rank, Key: strings.TrimSuffix(p.Key(), "manifest.json") + sum + ".state", SHA256: sum, Bytes: 8}
	b.shards[out.Key] = s
	return out, nil
}

// commit writes a manifest and deletes the older checkpoints that are not in keep.
func (b *blobs) commit(m checkpoint.Manifest, keep []checkpoint.Point) error {
	if b.down {
		return errStoreDown
	}
	key := m.Point().Key()
	if was, has := b.checkpoints[key]; has && string(gang.Encode(was)) != string(gang.Encode(m)) {
		return errors.New("another is published already")
	}
	b.w.events++
	b.w.counts["checkpoints"]++
	b.checkpoints[key] = m
	b.w.checkCheckpoint(m)
	b.remove(m.Gang, func(p checkpoint.Point) bool { return older(p, m.Point()) && !slices.Contains(keep, p) })
	return nil
}

func older(p, q checkpoint.Point) bool {
	return cmp.Or(cmp.Compare(p.Attempt, q.Attempt), cmp.Compare(p.Step, q.Step)) < 0
}

func checkpointPrefix(id gang.ID) string { return "checkpoints/" + string(id) + "/" }

func pointOf(id gang.ID, key string) checkpoint.Point {
	p := checkpoint.Point{Gang: id}
	_, err := fmt.Sscanf(strings.TrimPrefix(key, checkpointPrefix(id)), "%d-%d/", &p.Attempt, &p.Step)
	if err != nil {
		panic(err)
	}
	return p
}

func (b *blobs) remove(id gang.ID, which func(checkpoint.Point) bool) {
	matches := func(key string) bool { return strings.HasPrefix(key, checkpointPrefix(id)) && which(pointOf(id, key)) }
	maps.DeleteFunc(b.checkpoints, func(key string, _ checkpoint.Manifest) bool { return matches(key) })
	maps.DeleteFunc(b.shards, func(key string, _ shardData) bool { return matches(key) })
}

func (b *blobs) drop(id gang.ID) error {
	if b.down {
		return errStoreDown
	}
	b.remove(id, func(checkpoint.Point) bool { return true })
	return nil
}

// committed lists the newest checkpoints of an attempt.
func (b *blobs) committed(run msg.Run) ([]gang.Saved, error) {
	if b.down {
		return nil, errStoreDown
	}
	var found []gang.Saved
	for key, m := range b.checkpoints {
		if m.Gang == run.Gang && m.Attempt == run.Attempt && key == m.Point().Key() {
			found = append(found, m.Saved)
		}
	}
	if b.w.mutation.noManifest {
		found = b.stepsWithShards(run)
	}
	slices.SortFunc(found, func(a, b gang.Saved) int { return cmp.Compare(b.Step, a.Step) })
	return found[:min(len(found), gang.MaxSaved)], nil
}

// stepsWithShards lists the steps of an attempt that have at least one shard.
func (b *blobs) stepsWithShards(run msg.Run) (found []gang.Saved) {
	for _, key := range slices.Sorted(maps.Keys(b.shards)) {
		if !strings.HasPrefix(key, checkpointPrefix(run.Gang)) {
			continue
		}
		p := pointOf(run.Gang, key)
		known := slices.ContainsFunc(found, func(s gang.Saved) bool { return s.Step == p.Step })
		if p.Attempt == run.Attempt && !known {
			found = append(found, gang.Saved{Attempt: p.Attempt, Step: p.Step, Steps: p.Step + 1, At: b.w.now.UnixMilli()})
		}
	}
	return found
}

// fetch reads a checkpoint and verifies it against its manifest.
func (b *blobs) fetch(key string, ranks int) (checkpoint.Manifest, gangState, error) {
	if b.down {
		return checkpoint.Manifest{}, 0, errStoreDown
	}
	if b.w.mutation.noManifest {
		return b.fetchWithoutManifest(key, ranks)
	}
	m, has := b.checkpoints[key]
	if !has {
		return m, 0, fmt.Errorf("fetch %s: %w: %w", key, checkpoint.ErrUnusable, blob.ErrNotFound)
	}
	var all gangState
	for i, s := range m.Shards {
		part, has := b.shards[s.Key]
		if !has || part.sum() != s.SHA256 {
			return m, 0, fmt.Errorf("fetch %s: %w: shard %d: %w", key, checkpoint.ErrUnusable, i, blob.ErrDamaged)
		}
		all = part.state
	}
	return m, all, nil
}

// misread returns the error that a faulty node reports for any checkpoint.
func (b *blobs) misread() error {
	b.w.counts["checkpoints misread"]++
	return fmt.Errorf("%w: %w", checkpoint.ErrUnusable, blob.ErrNotFound)
}

func (b *blobs) verify(a msg.VerifySaved) error {
	_, _, err := b.fetch(checkpoint.Locate(a.Run.Gang, a.Saved).Key(), a.Saved.GPUs)
	if errors.Is(err, checkpoint.ErrUnusable) {
		return msg.ErrCheckpointDamaged
	}
	return err
}

// fetchWithoutManifest reads whatever shards exist. The state is zero if any are missing.
func (b *blobs) fetchWithoutManifest(key string, ranks int) (m checkpoint.Manifest, all gangState, err error) {
	id, _, _ := strings.Cut(strings.TrimPrefix(key, "checkpoints/"), "/")
	p := pointOf(gang.ID(id), key)
	m.Gang = p.Gang
	m.Attempt = p.Attempt
	m.Step = p.Step
	parts := 0
	for _, at := range slices.Sorted(maps.Keys(b.shards)) {
		if strings.HasPrefix(at, strings.TrimSuffix(key, "manifest.json")) {
			all = b.shards[at].state
			parts++
		}
	}
	if parts < ranks {
		all = 0
	}
	return m, all, nil
}

package checkpoint

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
)

// A local save is a checkpoint that is complete on the nodes' disks when its attempt ends, but is uploaded
// afterwards. Each member's node stores three things in order: its plan (a PartPlan), its files' contents, and its
// part (a memberPart). Once all parts are stored, the leader commits them. Until then, the plans alone let the gang
// resume on the same nodes.

// These are the object names of a member's plan, and of the marker with which a member reports that its part is lost.
const (
	planName = "member-%d.plan"
	lostName = "member-%d.lost"
)

// ErrLost is wrapped if a node has reported that it cannot upload its part of a local save.
var ErrLost = errors.New("its files were overwritten or lost before their upload")

// ErrOverwritten is wrapped if a program has written to a file of a local save before its upload has ended.
var ErrOverwritten = errors.New("was overwritten before its upload")

func (p Point) memberKey(name string, member int) string {
	return p.folder() + fmt.Sprintf(name, member)
}

// PutPlan stores the plan of a member's part of the local save at p.
func (plan PartPlan) PutPlan(ctx context.Context, store *blob.Store, p Point, member int) error {
	return store.Persistent().Replace(ctx, p.memberKey(planName, member), gang.Encode(plan), "application/json")
}

// PutLocal stores a member's part of the local save at p, and returns its trees by rank. It is idempotent.
//
// New contents go to the next attempt's folder in the pool. No commit of p's attempt prunes that folder, and the next
// attempt finds the files that it resumed from already there.
func (plan PartPlan) PutLocal(ctx context.Context, store *blob.Store, p Point, open OpenFunc) (map[int]Tree, error) {
	pool, err := OpenPool(ctx, store, Point{Gang: p.Gang, Attempt: p.Attempt + 1})
	if err != nil {
		return nil, err
	}
	return plan.putContents(ctx, pool, open, checkUnchanged)
}

func checkUnchanged(f File, file *os.File) error {
	info, err := file.Stat()
	if err == nil && (info.Size() != f.Bytes || info.ModTime().UnixNano() != f.Modified) {
		return fmt.Errorf("%s %w", f.Path, ErrOverwritten)
	}
	return err
}

// PutLost reports to the leader that a member's part of the local save at p will never be stored.
func PutLost(ctx context.Context, store *blob.Store, p Point, member int) error {
	return store.Persistent().Replace(ctx, p.memberKey(lostName, member), nil, "application/octet-stream")
}

// PlannedTrees returns a tree for each rank of the local save at p, whose new files have no SHA-256 yet.
// The error wraps blob.ErrNotFound until all members have stored their plans, and ErrUnusable if the
// trees cannot be known before the upload.
func PlannedTrees(ctx context.Context, store *blob.Store, p Point, members int) ([]Tree, error) {
	keys, err := store.Keys(ctx, p.folder())
	if err != nil {
		return nil, err
	}
	if len(p.membersWithout(planName, members, keys)) > 0 {
		return nil, fmt.Errorf("the plans of %s: %w", p.Key(), blob.ErrNotFound)
	}
	plans := make([]PartPlan, members)
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallelTransfers)
	for member := range plans {
		group.Go(func() error { return readPlan(ctx, store, p.memberKey(planName, member), &plans[member]) })
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	var trees []Tree
	for _, plan := range plans {
		for rank := plan.First; rank < plan.First+plan.Ranks; rank++ {
			dir := plan.Dirs[rank]
			if len(dir.CopyOf) > 0 { // only their hashes show whether these files belong to the tree
				return nil, fmt.Errorf("%w: rank %d has touched the files of another", ErrUnusable, rank)
			}
			for i := range dir.Tree.Files {
				dir.Tree.Files[i].Rank = rank
			}
			trees = append(trees, dir.Tree)
		}
	}
	return trees, nil
}

func readPlan(ctx context.Context, store *blob.Store, key string, into *PartPlan) error {
	body, err := store.OpenOnce(ctx, key)
	if err != nil {
		return err
	}
	defer body.Close()
	return json.NewDecoder(io.LimitReader(body, maxTreesBytes)).Decode(into)
}

// membersWithout returns the members whose object of the given name is not among the keys.
func (p Point) membersWithout(name string, members int, keys []string) (missing []int) {
	for member := range members {
		if !slices.Contains(keys, p.memberKey(name, member)) {
			missing = append(missing, member)
		}
	}
	return missing
}

// CommitLocal commits the checkpoint m from the members' parts of a local save. If any parts are missing, it returns
// those members instead. The error wraps ErrLost or ErrUnusable if a retry cannot help. It is idempotent.
func CommitLocal(ctx context.Context, store *blob.Store, m Manifest, members int) (missing []int, err error) {
	p := m.Point()
	keys, err := store.Keys(ctx, p.folder())
	if err != nil || slices.Contains(keys, p.Key()) {
		return nil, err
	}
	missing = p.membersWithout(partName, members, keys)
	for _, member := range missing {
		if slices.Contains(keys, p.memberKey(lostName, member)) {
			return nil, fmt.Errorf("member %d: %w", member, ErrLost)
		}
	}
	if len(missing) > 0 {
		return missing, nil
	}

	all, err := joinParts(ctx, store, p, p.membersWithout(partName, members, nil))
	if err != nil {
		return nil, err
	}
	m.Shards = all.Shards
	m.Model = all.Model
	if err := m.check(); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnusable, err)
	}
	err = Commit(ctx, store, m)
	if _, unrestorable := errors.AsType[unrestorableError](err); unrestorable {
		return nil, fmt.Errorf("%w: %w", ErrUnusable, err)
	}
	return nil, err
}

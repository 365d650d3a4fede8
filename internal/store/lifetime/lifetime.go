// Package lifetime manages how long a run's data stays in the blob store, so that all of it is kept or deleted together.
//
// A run is an ended gang with its record, logs, output, checkpoints and uploaded files. All of it stays until Delete
// or the Retention removes it. A deletion takes effect when the record is removed. A task that was stored beforehand
// removes the rest, in this leader's term or a later one.
//
// A review of a run records its size and what it shares, and deletes its checkpoints if they have expired.
//
// Uploads, and checkpoints that another gang has inherited, are shared. They are deleted once neither a gang in
// Consul nor an entry below index/uses/ refers to them. A gang's entries are written before it is removed from
// Consul, so Consul is always checked first.
//
//	index/due/HOUR/TIME.NAME      a task, which the leader runs at that time
//	index/uses/../SUBJECT/GANG    the gang uses an upload, or another gang's checkpoints
//	index/waiting/GANG            the task that deletes a gang's checkpoints once they are unused
//	index/stored/../NAME.TENANT.N a run or an upload has N bytes
//
// All periodic work is found through tasks and the archive's hour keys, so its cost does not depend on the number of
// stored runs.
package lifetime

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/store/archive"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/upload"
)

const (
	day = 24 * time.Hour
	// parallelism is how many runs, or objects of one run, are processed concurrently.
	parallelism = 16
)

// Leader is the leader's view of Consul.
type Leader interface {
	// Gang returns a gang from Consul or the archive. The error wraps gang.ErrNotFound if neither has it.
	Gang(ctx context.Context, id gang.ID) (ganginfo.Status, error)
	EndedGangs(ctx context.Context) (ganginfo.EndedGangs, error)
	References(ctx context.Context) (ganginfo.References, error)
	// Inherited reports whether a gang in Consul may still resume from the checkpoints of source.
	Inherited(ctx context.Context, source gang.ID) (bool, error)
	// Withdraw moves a gang to the archive, and then calls remove while no submission can refer to the gang. The
	// error wraps gang.ErrInUse if the gang is still needed.
	Withdraw(ctx context.Context, g *gang.Record, remove func() error) error
}

// Service manages the lifetimes of runs during one leader's term.
type Service struct {
	store     *blob.Store
	archive   *archive.Archive
	uploads   upload.Store
	leader    Leader
	retention Retention
	now       func() time.Time
	sizes     *sizeIndex

	// upgraded is set once the runs archived by earlier releases have their index/uses/ entries.
	upgraded atomic.Bool

	reviewing sync.Mutex
	// reviewed holds the gangs in Consul that have been reviewed in this term.
	reviewed map[gang.ID]bool

	// expiredUploads holds the folders that Expire has finished in this term.
	expiredUploads map[string]bool
}

// New returns the service for a new term.
func New(store *blob.Store, leader Leader, retention Retention, now func() time.Time) *Service {
	return &Service{
		store: store, archive: &archive.Archive{Store: store}, uploads: upload.Store{Blobs: store},
		leader: leader, retention: retention, now: now, sizes: &sizeIndex{store: store},
		reviewed: make(map[gang.ID]bool), expiredUploads: make(map[string]bool),
	}
}

// Step does the work that is due. It is cheap if there is none.
func (s *Service) Step(ctx context.Context) error {
	ended, err := s.leader.EndedGangs(ctx)
	if err != nil || ended.ClockWrong {
		return err
	}
	return errors.Join(s.reviewRecent(ctx, ended), s.expireRecent(ctx, ended), s.runDueTasks(ctx))
}

// Archive wraps the archive for the leader, and adds this package's bookkeeping to Keep.
type Archive struct{ *archive.Archive }

// Keep records a gang's shared data, schedules its review, and then archives it.
func (a Archive) Keep(ctx context.Context, g ganginfo.Status) error {
	if r := runOf(&g); r.needsTasks() {
		if err := addUses(ctx, a.Store, r.ID, r.sharedSubjects(time.Now())); err != nil {
			return err
		}
		if err := schedule(ctx, a.Store, time.Now().Add(settleTime), task{Run: &run{ID: r.ID}}); err != nil {
			return err
		}
	}
	return a.Archive.Keep(ctx, g)
}

// forEach calls do for all items, several at a time. A failure does not stop the other calls.
func forEach[T any](items []T, do func(T) error) error {
	var group errgroup.Group
	group.SetLimit(parallelism)
	for _, item := range items {
		group.Go(func() error { return do(item) })
	}
	return group.Wait()
}

// hasObjects reports whether anything is stored below a prefix.
func (s *Service) hasObjects(ctx context.Context, prefix string) (bool, error) {
	keys, err := s.store.First(ctx, prefix, 1)
	return len(keys) > 0, err
}

package archive

import (
	"context"
	"errors"
	"path"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
)

const scanReaders = 32

// Scan visits the gangs that ended in the UTC hours that covers accepts, one at a time.
func (a *Archive) Scan(ctx context.Context, covers func(hour time.Time) bool, visit func(gang.Status) error) error {
	folders, err := a.Store.Subfolders(ctx, a.shelf().name+"-in/")
	for i := 0; err == nil && i < len(folders); i++ {
		if hour, invalid := time.Parse(hourFormat, path.Base(folders[i])); invalid == nil && covers(hour) {
			err = a.scanHour(ctx, folders[i], visit)
		}
	}
	return err
}

func (a *Archive) scanHour(ctx context.Context, folder string, visit func(gang.Status) error) error {
	var visiting sync.Mutex
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(scanReaders)
	read := func(id gang.ID, indexKey string) error {
		g, err := a.Find(ctx, id)
		switch {
		case errors.Is(err, gang.ErrNotFound): // being archived or expired
			return nil
		case err != nil:
			return err
		case a.shelf().hour(string(g.ID), g.Times.Ended) != indexKey: // an array's alias, or a second entry after a restore
			return nil
		}
		visiting.Lock()
		defer visiting.Unlock()
		return visit(g)
	}
	err := a.Store.Walk(ctx, folder, func(o blob.Object) error {
		if id, err := gang.ParseID(path.Base(o.Key)); err == nil {
			group.Go(func() error { return read(id, o.Key) })
		}
		return ctx.Err()
	})
	return errors.Join(group.Wait(), err)
}

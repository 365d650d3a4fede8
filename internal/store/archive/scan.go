package archive

import (
	"context"
	"errors"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

const scanReaders = 32

// Scan calls visit for each gang that ended in a UTC hour for which covers returns true. The calls do not overlap.
func (a *Archive) Scan(ctx context.Context, covers func(hour time.Time) bool, visit func(ganginfo.Status) error) error {
	hours, err := a.collection().hours(ctx)
	for i := 0; err == nil && i < len(hours); i++ {
		if covers(hours[i]) {
			err = a.scanHour(ctx, hours[i], visit)
		}
	}
	return err
}

// Count returns an upper bound on the number of gangs that Scan would visit. It lists keys, and reads no record. It
// stops after the hour in which the count exceeds limit.
func (a *Archive) Count(ctx context.Context, covers func(hour time.Time) bool, limit int) (int, error) {
	count := 0
	hours, err := a.collection().hours(ctx)
	for i := 0; err == nil && i < len(hours) && count <= limit; i++ {
		if covers(hours[i]) {
			err = a.collection().walkHour(ctx, hours[i].Format(hourFormat), func(string) { count++ })
		}
	}
	return count, err
}

func (a *Archive) scanHour(ctx context.Context, hour time.Time, visit func(ganginfo.Status) error) error {
	var visiting sync.Mutex
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(scanReaders)
	read := func(id gang.ID) error {
		g, err := a.Find(ctx, id)
		switch {
		case errors.Is(err, gang.ErrNotFound): // the gang is just being archived or expired
			return nil
		case err != nil:
			return err
		case g.ID != id || !time.UnixMilli(g.Times.Ended).Truncate(time.Hour).Equal(hour): // skip an array's header, and a second hour key that a Consul restore left
			return nil
		}
		visiting.Lock()
		defer visiting.Unlock()
		return visit(g)
	}
	err := a.collection().walkHour(ctx, hour.Format(hourFormat), func(name string) {
		if id, err := gang.ParseID(name); err == nil {
			group.Go(func() error { return read(id) })
		}
	})
	return errors.Join(group.Wait(), err)
}

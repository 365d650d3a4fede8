package keeper

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sync/singleflight"
	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/plugins/driver/keeper/hooks"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/process"
)

// hostMountWait bounds each wait for a file server that the gang may not even use.
const hostMountWait = time.Second

// hasHostMounts reports whether there is a writable network file system besides the blob store and the weights cache.
// A container sees only what Apptainer's settings bind.
func hasHostMounts(c lane.Config) bool {
	if c.Container != nil {
		return !process.OnLocalDisks(hooks.ApptainerWritePaths(c)...)
	}
	points, automount, err := process.NetworkMounts()
	general := func(point string) bool {
		_, err := os.Lstat(filepath.Join(point, blob.IDKey))
		return err != nil && point != filepath.Clean(c.Node.WeightsDir)
	}
	if err != nil || automount || len(points) == 0 {
		return err != nil || automount
	}
	found := make(chan bool, 1)
	go func() { found <- slices.ContainsFunc(points, general) }()
	select {
	case result := <-found:
		return result
	case <-time.After(hostMountWait):
		return true
	}
}

// writeBackHost flushes all network file systems. Opening one needs its server, whereas sync waits only for unflushed writes.
// A closing keeper does not risk sync for a silent server, because it could not exit from that call.
func (k *keeper) writeBackHost(closing bool) error {
	points, _, errs := process.NetworkMounts()
	results := make([]<-chan singleflight.Result, len(points))
	for i, point := range points {
		results[i] = k.hostFlushes.DoChan(point, func() (any, error) { return nil, k.writeBack(point) })
	}
	slow, synced, mustSync := time.After(hostMountWait), false, errs != nil
	if closing {
		slow = nil
	}
	for i := 0; i < len(points); {
		select {
		case r := <-results[i]:
			mustSync = mustSync || r.Err != nil || r.Shared // a shared call began before this run's writes
			if i++; !errors.Is(r.Err, os.ErrPermission) {
				errs = errors.Join(errs, r.Err)
			}
		case <-slow:
			if synced {
				return errors.Join(errs, fmt.Errorf("%s does not respond", points[i]))
			}
			unix.Sync()
			slow, synced = time.After(flushWait), true // sync reports no errors
		}
	}
	if mustSync && !synced {
		unix.Sync()
	}
	return errs
}

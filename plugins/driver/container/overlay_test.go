package container

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/plugins/driver/allocdir"
	"github.com/gangd/gangd/plugins/driver/process"
)

// BenchmarkChangeOwners measures how long a gang waits without ID-mapped mounts, for an image of 100,000 files.
func BenchmarkChangeOwners(b *testing.B) {
	if os.Geteuid() != 0 {
		b.Fatal("containers need root")
	}
	const dirs, filesPerDir = 10_000, 10
	must := func(err error) {
		if err != nil {
			b.Fatal(err)
		}
	}
	layer := b.TempDir()
	for d := range dirs {
		dir := filepath.Join(layer, fmt.Sprint(d/100), fmt.Sprint(d))
		must(os.MkdirAll(dir, 0o755))
		for f := range filesPerDir {
			must(os.WriteFile(filepath.Join(dir, fmt.Sprint(f)), []byte("content"), 0o644))
		}
	}
	ids := idMap{laneID: tenantID, firstSubordinate: subordinate}
	var dir string
	var before, after unix.Rusage
	must(unix.Getrusage(unix.RUSAGE_SELF, &before))
	for b.Loop() {
		dir = b.TempDir()
		namespace, err := process.NewMountNamespace(func() error {
			if err := unix.Chdir(dir); err != nil {
				return err
			}
			image, err := newStack([]string{layer})
			_, changeErr := image.changeOwners(b.Context(), identity{uids: ids, gids: ids}, ownersDir)
			return cmp.Or(err, changeErr)
		})
		must(err)
		namespace.Close()
	}
	must(unix.Getrusage(unix.RUSAGE_SELF, &after))
	cpu := after.Utime.Nano() + after.Stime.Nano() - before.Utime.Nano() - before.Stime.Nano()
	b.ReportMetric(float64(cpu)/1e9/float64(b.N), "cpu-s/op")
	b.ReportMetric(float64(allocdir.Measure(b.Context(), filepath.Join(dir, ownersDir), nil).Bytes>>20), "disk-MiB")
}

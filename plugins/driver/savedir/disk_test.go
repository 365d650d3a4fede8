package savedir

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

func TestSnapshot_RefusesASaveToAFullDisk(t *testing.T) {
	t.Run("appended", func(t *testing.T) { testFullDisk(t, 0) })
	t.Run("sized first", func(t *testing.T) { testFullDisk(t, 2<<20+100) })
}

func testFullDisk(t *testing.T, size int64) {
	g := newGang(t, gang.CheckpointOptions{}, 1, 1)
	d := g.dirs[0]
	disk := filepath.Dir(d.Path)
	must(t, syscall.Mount("tmpfs", disk, "tmpfs", 0, "size=4m"))
	t.Cleanup(func() { syscall.Unmount(disk, syscall.MNT_DETACH) })
	must(t, os.Mkdir(d.Path, 0o755))
	parent, err := os.OpenRoot(disk)
	must(t, err)
	defer parent.Close()
	d.Parent = parent
	d.files = parent.FS()

	g.write(0, "config.json") // this file is complete, and is never written again
	neighbor := filepath.Join(disk, "neighbour")
	must(t, os.WriteFile(neighbor, make([]byte, 3<<20), 0o600))
	model, err := os.Create(g.path(0, "model"))
	must(t, err)
	must(t, model.Truncate(size))
	if _, err := model.Write(make([]byte, 2<<20)); err == nil {
		t.Fatal("the write succeeded, want a full disk")
	}
	must(t, model.Close())
	g.settle()
	must(t, os.Remove(neighbor))
	g.write(0, "optimizer")
	g.settle()
	if _, err := d.Snapshot(1); err == nil || !strings.Contains(err.Error(), "model may be truncated") {
		t.Errorf("Snapshot of the truncated save: got %v, want a truncation error", err)
	}
	g.write(0, "model")
	g.settle()
	g.snapshot(0)
}

package transfer

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/checkpoint"
)

// parallelUploads is how many files of a save a node uploads concurrently.
const parallelUploads = 32

// BenchmarkCheckpoint stores and restores 2 GB.
func BenchmarkCheckpoint(b *testing.B) {
	b.Run("one_file", func(b *testing.B) { benchmarkCheckpoint(b, 1) })
	b.Run("64_shards", func(b *testing.B) { benchmarkCheckpoint(b, 64) })
}

func benchmarkCheckpoint(b *testing.B, shards int) {
	s := newStore(b)
	source, names := writeFiles(b, shards, scaled(2e9)/shards)
	target := b.TempDir()
	m := checkpoint.Manifest{Gang: "train-1", Saved: gang.Saved{Attempt: 1, Step: 1}}
	var up, down comparison
	for b.Loop() {
		up.plain.measure(b, func() { copyFiles(b, source, s.plain) })
		down.plain.measure(b, func() { copyFiles(b, s.plain, target) })
		s.clearPlain(b)
		clearDir(b, target)

		var files []checkpoint.File
		up.gangd.measure(b, func() { files = putFiles(b, s, m.Point(), source, names) })
		down.gangd.measure(b, func() { must(b, m.Download(b.Context(), s.Store, files, openRoot(b, target))) })
		run(b, "diff", "--recursive", "--brief", source, target)
		s.clear(b, "checkpoints/")
		clearDir(b, target)
	}
	up.report(b, "store")
	down.report(b, "restore")
}

func putFiles(b *testing.B, s store, p checkpoint.Point, dir string, names []string) []checkpoint.File {
	pool, err := checkpoint.OpenPool(b.Context(), s.Store, p)
	must(b, err)
	files := make([]checkpoint.File, len(names))
	var uploads errgroup.Group
	uploads.SetLimit(parallelUploads)
	for i, name := range names {
		uploads.Go(func() error {
			f, err := os.Open(filepath.Join(dir, name))
			if err != nil {
				return err
			}
			defer f.Close()
			files[i].Path = name
			files[i].Content, err = pool.Put(b.Context(), f)
			return err
		})
	}
	must(b, uploads.Wait())
	_, err = checkpoint.PutTree(b.Context(), s.Store, p, 0, checkpoint.Tree{Files: files})
	must(b, err)
	return files
}

package download

import (
	"archive/tar"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/store/dirtar"
)

// Project returns the project and files that were uploaded for a gang. As on a node, the files replace those of the
// project that have the same names.
func (r Reader) Project(ctx context.Context, g client.Gang) (File, error) {
	if g.Spec == nil || g.Spec.Overrides == nil || len(g.Spec.Overrides.Project)+len(g.Spec.Overrides.Files) == 0 {
		return File{}, fmt.Errorf("%w: %s was submitted without a project or files", ErrNothing, g.ID)
	}
	uploads := g.Spec.Overrides
	return archiveOf(g.ID+".project", func(archive dirtar.Archive) error {
		replaced := make(map[string]bool)
		for _, name := range slices.Sorted(maps.Keys(uploads.Files)) {
			replaced[name] = true
			file := uploads.Files[name]
			header := tar.Header{Typeflag: tar.TypeReg, Name: name, Size: file.Bytes, Mode: 0o755} // any file may be the command
			if err := archive.Add(header, r.fetcher(ctx, file)); err != nil {
				return err
			}
		}
		if len(uploads.Project) == 0 {
			return nil
		}
		return archive.AddProject(replaced, r.fetcher(ctx, uploads.Project...))
	}), nil
}

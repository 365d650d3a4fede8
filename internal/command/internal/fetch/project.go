package fetch

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"slices"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/destination"
	"github.com/gangd/gangd/internal/command/internal/lookup"
	"github.com/gangd/gangd/internal/command/internal/view"
	"github.com/gangd/gangd/internal/store/dirtar"
)

// ProjectByID writes the project and files that were uploaded for the gang or array that prefix selects to path.
func (d *Downloader) ProjectByID(ctx context.Context, c *client.Client, prefix, path string) error {
	found, err := lookup.Find(ctx, d.Terminal, c, prefix, lookup.ToDownload)
	if err != nil {
		return err
	}
	gangs, err := lookup.GangsOf(ctx, c, found)
	if err != nil {
		return err
	}
	g := gangs[0]
	if g.Spec == nil { // an array lists its elements without it
		g, err = c.Gang(ctx, g.ID)
		if err != nil {
			return err
		}
	}
	if g.Spec == nil || g.Spec.Overrides == nil || len(g.Spec.Overrides.Project)+len(g.Spec.Overrides.Files) == 0 {
		return fmt.Errorf("%s was submitted without a project or files, so %s was not written", view.GroupID(g), path)
	}
	to := d.target(view.GroupID(g), path)
	if err := to.writeDirectory(func(dir *os.Root) error { return writeUploads(ctx, c, g, dir) }); err != nil {
		return err
	}
	if err := destination.MarkAsCode(path); err != nil {
		return err
	}
	fmt.Fprintf(d.Terminal.Out, "Wrote the project of %s to %s\n", view.GroupID(g), path)
	return nil
}

// writeUploads fills dir as a node does: the gang's files replace those of the project that have the same names.
func writeUploads(ctx context.Context, c *client.Client, g client.Gang, dir *os.Root) error {
	o := g.Spec.Overrides
	project := dirtar.Project{Dir: dir, Skip: make(map[string]bool), Created: func(*os.Root, string) error { return nil }}
	for _, name := range slices.Sorted(maps.Keys(o.Files)) {
		project.Skip[name] = true
		if err := writeUploadedFile(ctx, c, g, dir, name); err != nil {
			return err
		}
	}
	if len(o.Project) == 0 {
		return nil
	}
	return project.Unpack(func(w io.Writer) error {
		for _, part := range o.Project {
			if err := c.DownloadUpload(ctx, g.ID, part, w); err != nil {
				return err
			}
		}
		return nil
	})
}

func writeUploadedFile(ctx context.Context, c *client.Client, g client.Gang, dir *os.Root, name string) error {
	if err := dir.MkdirAll(path.Dir(name), 0o755); err != nil {
		return err
	}
	f, err := dir.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o755) // as on a node, any file may be the command
	if err != nil {
		return err
	}
	err = c.DownloadUpload(ctx, g.ID, g.Spec.Overrides.Files[name], f)
	return errors.Join(err, f.Close())
}

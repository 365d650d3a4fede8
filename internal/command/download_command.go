package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/store/dirtar"
)

func downloadCommand(t *terminal) *command {
	flags := newFlags("download")
	checkpoint := flags.Bool("checkpoint", false, "Download the newest checkpoint instead of the output.")
	return &command{
		name: "download", arguments: " ID PATH", flags: flags,
		synopsis: "Download the output or checkpoint of a gang",
		text: "Writes the output of a gang that has succeeded to PATH. If the output is a directory,\n" +
			"PATH must be new or empty, and receives the files of all members. Where members wrote\n" +
			"different content under one name, later ones get the suffix .member-N.\n" +
			"For an array, PATH is a directory with an entry for each index. ID may be a prefix.\n\n" +
			"With -checkpoint, PATH receives the newest checkpoint directory of a gang that is active,\n" +
			"or whose checkpoint is retained. PATH appears only when it is complete and verified.\n" +
			"Until then the data is in PATH.gangd-partial, and repeating the command continues.",
		check: exactArgs(2, "download takes an ID and a path"),
		action: t.withClient(flags, func(ctx context.Context, c *client.Client, args []string) int {
			fetch := t.downloadByID
			if *checkpoint {
				fetch = t.downloadCheckpoint
			}
			if err := fetch(ctx, c, args[0], args[1]); err != nil {
				return t.fail(ctx, err)
			}
			return exitOK
		}),
	}
}

func (t *terminal) downloadByID(ctx context.Context, c *client.Client, prefix, path string) error {
	found, err := lookup(ctx, c, prefix, toRead)
	if err != nil {
		return err
	} else if found.array != nil {
		return downloadArray(ctx, c, *found.array, path)
	} else if found.video != nil {
		return downloadVideo(ctx, c, *found.video, path)
	}
	id, err := found.gang()
	if err != nil {
		return err
	}
	g, err := c.Gang(ctx, id)
	if err != nil {
		return err
	}
	if g.State != client.Succeeded {
		return fmt.Errorf("%s is %s; only a gang that has succeeded has an output (for its checkpoint, use -checkpoint)", id, g.State)
	}
	t.warnOfOutput(g, outputNotes(g))
	return download(ctx, c, g, path)
}

// downloadDirectory atomically creates path with the outputs of all members.
func downloadDirectory(ctx context.Context, c *client.Client, g client.Gang, path string) error {
	path, err := filepath.Abs(path)
	if err != nil {
		return err
	}
	if entries, err := os.ReadDir(path); len(entries) > 0 || errors.Is(err, syscall.ENOTDIR) {
		return fmt.Errorf("%s exists and is not an empty directory; run gangd download %s with another path", path, g.ID)
	}
	staging, err := os.MkdirTemp(filepath.Dir(path), ".gangd-*")
	if err != nil {
		return fmt.Errorf("write output to %s: %w", path, err)
	}
	defer os.RemoveAll(staging) // already renamed on success
	dir, err := os.OpenRoot(staging)
	if err != nil {
		return err
	}
	defer dir.Close()
	for _, o := range g.Outputs {
		fetch := func(w io.Writer) error { return c.DownloadOutput(ctx, g, o, w) }
		if err := dirtar.UnpackMember(dir, o.Member, fetch); err != nil {
			return fmt.Errorf("output of member %d: %w", o.Member, err)
		}
	}
	// Unlike os.Rename, the system call replaces an empty directory.
	if err := errors.Join(os.Chmod(staging, 0o755), syscall.Rename(staging, path)); err != nil {
		return fmt.Errorf("write output to %s: %w", path, err)
	}
	return nil
}

package download

import (
	"archive/tar"
	"context"
	"fmt"
	"path"
	"strconv"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/store/dirtar"
)

// Checkpoint returns a gang's newest directory checkpoint.
func (r Reader) Checkpoint(ctx context.Context, g client.Gang) (File, error) {
	files, err := r.checkpoint(ctx, g.ID)
	return archiveOf(g.ID+".checkpoint", files), err
}

// ArrayCheckpoints returns the checkpoint of each element that has one.
func (r Reader) ArrayCheckpoints(ctx context.Context, a client.Array) File {
	return archiveOfElements(a.ID+".checkpoint", a, func(archive dirtar.Archive, g client.Gang) error {
		files, err := r.checkpoint(ctx, g.ID)
		if err != nil {
			return err
		}
		return files(archive.Within(strconv.Itoa(g.Array.Index)))
	})
}

func (r Reader) checkpoint(ctx context.Context, id string) (content, error) {
	list, err := r.API.CheckpointFiles(ctx, id)
	if client.ErrorCode(err) == client.CodeNoArtifact {
		return nil, fmt.Errorf("%w: %v", ErrNothing, err)
	} else if err != nil {
		return nil, err
	}
	return func(archive dirtar.Archive) error {
		for _, f := range list.Files {
			if err := r.addCheckpointFile(ctx, archive, f); err != nil {
				return err
			}
		}
		return nil
	}, nil
}

// addCheckpointFile adds an entry of a checkpoint, unless it is a symbolic link that could lead outside.
func (r Reader) addCheckpointFile(ctx context.Context, archive dirtar.Archive, f client.CheckpointFile) error {
	header := tar.Header{Name: f.Path, Mode: int64(f.Mode & 0o777), ModTime: time.Unix(0, f.Modified), Format: tar.FormatPAX}
	switch f.Type {
	case client.FileDirectory:
		header.Typeflag = tar.TypeDir
		header.Mode |= 0o700 // otherwise its files could not be unpacked
	case client.FileHardLink:
		header.Typeflag = tar.TypeLink
		header.Linkname = f.Target
	case client.FileSymlink:
		header.Typeflag = tar.TypeSymlink
		header.Linkname = path.Clean(f.Target)
		if !dirtar.StaysInside(f.Path, header.Linkname) {
			return nil
		}
	default:
		header.Typeflag = tar.TypeReg
		header.Size = f.Bytes
	}
	if f.Bytes == 0 { // an empty file has no object
		return archive.Add(header, r.fetcher(ctx))
	}
	return archive.Add(header, r.fetcher(ctx, client.Artifact{Key: f.Key, SHA256: f.SHA256, Bytes: f.Bytes}))
}

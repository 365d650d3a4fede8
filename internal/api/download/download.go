// Package download streams what "gangd download" writes to a disk as one file, for a browser.
//
// It works like the command: it asks the API for lists of stored objects, with the caller's token, and merges the
// objects itself. It reads them from the blob store, so no content passes through the leader.
package download

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/retry"
	"github.com/gangd/gangd/internal/store/dirtar"
)

// ErrNothing is wrapped if there is nothing to download.
var ErrNothing = errors.New("nothing to download")

// Store reads objects of the blob store, and verifies their checksums.
type Store interface {
	OpenVerified(ctx context.Context, a gang.Artifact) (io.ReadSeekCloser, error)
	// Fetch may have written damaged bytes if it returns an error.
	Fetch(ctx context.Context, a gang.Artifact, to io.Writer) error
}

// File is a download that is ready to be written.
type File struct {
	Name string
	// Write streams the content. After an error, what it has written is unusable.
	Write func(io.Writer) error
}

// Reader prepares downloads for one caller.
type Reader struct {
	// API has the caller's token, and so enforces access control.
	API   *client.Client
	Store Store
	// Memory limits the bytes that all of an agent's downloads need for the names of files.
	Memory *semaphore.Weighted
}

// content adds files to an archive.
type content func(dirtar.Archive) error

// archiveOf returns a tar archive that unpacks to the folder name.
func archiveOf(name string, add content) File {
	return File{Name: name + ".tar", Write: func(w io.Writer) error {
		archive := dirtar.NewArchive(w, name, time.Now().Truncate(time.Second))
		if err := add(archive); err != nil {
			return err
		}
		return archive.Close()
	}}
}

// Output returns what a gang wrote in one attempt or, for 0, in all.
func (r Reader) Output(ctx context.Context, g client.Gang, attempt int) (File, error) {
	if !g.State.Terminal() && attempt == 0 {
		return File{}, fmt.Errorf("%w: %s is %s and has no output yet", ErrNothing, g.ID, g.State)
	}
	selected := ganginfo.Download{Gang: &g, Attempt: attempt}
	name := g.ID
	if attempt != 0 {
		name = fmt.Sprintf("%s.attempt-%d", g.ID, attempt)
	}
	if file := selected.SingleFile(); file != nil {
		return File{Name: selected.Name(name), Write: r.fetcher(ctx, *file)}, nil
	}
	merged, name, err := r.mergedOutput(ctx, selected, selected.Name(name))
	return archiveOf(name, merged), err
}

// ArrayOutput returns the output of each element that has ended. Its name is marked as partial unless all elements have
// succeeded.
func (r Reader) ArrayOutput(ctx context.Context, a client.Array) File {
	name := a.ID
	if slices.ContainsFunc(a.Gangs, func(g client.Gang) bool { return !ganginfo.Download{Gang: &g}.Succeeded() }) {
		name += ganginfo.PartialSuffix
	}
	return archiveOfElements(name, a, func(archive dirtar.Archive, g client.Gang) error {
		if !g.State.Terminal() || g.Attempt == 0 {
			return ErrNothing
		}
		selected := ganginfo.Download{Gang: &g}
		if file := selected.SingleFile(); file != nil {
			return archive.Add(tar.Header{Typeflag: tar.TypeReg, Name: selected.ElementName(), Size: file.Bytes, Mode: 0o644}, r.fetcher(ctx, *file))
		}
		merged, folder, err := r.mergedOutput(ctx, selected, selected.ElementName())
		if err != nil {
			return err
		}
		return merged(archive.Within(folder))
	})
}

// archiveOfElements calls add for each element of an array, and skips those for which it returns ErrNothing.
func archiveOfElements(name string, a client.Array, add func(dirtar.Archive, client.Gang) error) File {
	return archiveOf(name, func(archive dirtar.Archive) error {
		result := fmt.Errorf("%w: no element of %s has such files", ErrNothing, a.ID)
		for _, g := range a.Gangs {
			if err := add(archive, g); err == nil {
				result = nil
			} else if !errors.Is(err, ErrNothing) {
				return err
			}
		}
		return result
	})
}

// mergedOutput lists an output directory, once the nodes have uploaded it. It also returns the directory's
// name, which it marks as partial if a gang succeeded, but not all of its files were stored.
func (r Reader) mergedOutput(ctx context.Context, selected ganginfo.Download, name string) (content, string, error) {
	g := selected.Gang
	listing, err := r.API.Output(ctx, g.ID, selected.Attempt)
	for delays := retry.Exponential(100*time.Millisecond, 5*time.Second); err == nil && listing.UploadingUntil != 0; {
		if err := retry.Sleep(ctx, delays.NextBackOff()); err != nil {
			return nil, "", err
		}
		listing, err = r.API.Output(ctx, g.ID, selected.Attempt)
	}
	if err != nil {
		return nil, "", err
	}
	parts := selected.Parts(listing)
	if parts == nil {
		return nil, "", fmt.Errorf("%w: %s (%s) has no output", ErrNothing, g.ID, g.State)
	}
	if listing.Incomplete && selected.Succeeded() {
		name += ganginfo.PartialSuffix
	}
	open := func(part gang.OutputPart) (io.ReadSeekCloser, error) {
		object := part.Artifact()
		if !object.IsOutputOf(gang.ID(g.ID)) {
			return nil, fmt.Errorf("%w: %s does not belong to %s", dirtar.ErrInvalid, object.Key, g.ID)
		}
		return r.Store.OpenVerified(ctx, object)
	}
	return func(archive dirtar.Archive) error { return archive.AddMerged(parts, r.Memory, open) }, name, nil
}

// fetcher returns a function that writes the content of objects, one after the other.
func (r Reader) fetcher(ctx context.Context, objects ...client.Artifact) func(io.Writer) error {
	return func(w io.Writer) error {
		for _, a := range objects {
			if err := r.Store.Fetch(ctx, gang.Artifact{Key: a.Key, SHA256: a.SHA256, Bytes: a.Bytes}, w); err != nil {
				return err
			}
		}
		return nil
	}
}

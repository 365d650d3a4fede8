package runfiles

import (
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"path"
	"slices"
	"sync"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/delivery"
	"github.com/gangd/gangd/internal/store/dirtar"
	"github.com/gangd/gangd/internal/store/pieces"
)

// output is the listed output of a gang.
type output struct {
	parts    []gang.OutputPart
	contents map[string]dirtar.Contents
	// allVersions is the merged directory, if no two versions of a file are equal.
	allVersions dirtar.Index
	// collisions holds the pairs of versions that may be equal, because they have the same size.
	collisions [][2]dirtar.Extent
	incomplete bool
	warnings   []string
}

func (o output) has(name string) bool {
	_, found := o.allVersions[name]
	return found
}

// listOutput lists the parts that a download would merge.
func (r Reader) listOutput(ctx context.Context, g *gang.Record) (output, error) {
	if g.State == gang.Succeeded && g.Artifact != nil && len(g.Outputs) == 0 { // a runner has named one file as the result
		return output{allVersions: dirtar.Index{"output" + path.Ext(g.Artifact.Key): wholeObject(*g.Artifact)}}, nil
	}
	listing, err := delivery.Reader{Store: r.Store}.List(ctx, g, 0)
	if err != nil {
		return output{}, err
	}
	if listing.UploadingUntil != 0 {
		return output{}, uploadingError(g.ID)
	}
	out := output{contents: map[string]dirtar.Contents{}, incomplete: listing.Incomplete, warnings: listing.Warnings}
	// The checkpoint directory of an earlier attempt does not count as a result on its own.
	isResult := func(p gang.OutputPart) bool {
		return g.State != gang.Succeeded || !p.Checkpoint || p.Attempt == g.Attempt
	}
	if slices.ContainsFunc(listing.Parts, isResult) {
		out.parts = listing.Parts
	}
	for _, part := range out.parts {
		if _, listed := out.contents[part.Key]; listed {
			continue
		}
		out.contents[part.Key], err = r.readContents(ctx, g.ID, part)
		if err != nil {
			return output{}, err
		}
	}
	out.allVersions, err = dirtar.MergeIndex(out.parts, out.contents, func(existing, created dirtar.Extent) bool {
		if existing != created {
			out.collisions = append(out.collisions, [2]dirtar.Extent{existing, created})
		}
		return existing == created
	})
	return out, err
}

func (r Reader) readContents(ctx context.Context, id gang.ID, part gang.OutputPart) (dirtar.Contents, error) {
	a := part.Artifact()
	if !a.IsResultOf(id) && !a.IsPartOf(id) && !a.IsFinalContentOf(id) {
		return nil, gang.Refuse("the output of %s lists %s, which does not belong to it", id, a.Key)
	}
	if part.File != "" {
		return dirtar.ReadContents(part, io.NewSectionReader(nil, 0, 0)) // a single file has no headers to read
	}
	archive, err := pieces.OpenVerified(ctx, r.Store, a)
	if err != nil {
		return nil, err
	}
	defer archive.Close()
	return dirtar.ReadContents(part, archive)
}

// selectOutput selects a path of the output. Equal versions of a file count once, as in a download. To find them, it
// reads the selected files that several members or attempts wrote with the same size.
func (r Reader) selectOutput(ctx context.Context, q Query, out output) (Selection, error) {
	if len(out.allVersions) == 0 {
		return Selection{}, errNoFiles
	}
	selected, err := selectIn(out.allVersions, q.Path, q.Skip)
	if err != nil {
		return selected, err
	}
	sums, err := r.hash(ctx, out.collisionsOf(selected.Files))
	if err != nil {
		return selected, err
	}
	if len(sums) > 0 {
		merged, mergeErr := dirtar.MergeIndex(out.parts, out.contents, func(existing, created dirtar.Extent) bool {
			return existing == created || sums[existing] != "" && sums[existing] == sums[created]
		})
		selected, err = selectIn(merged, q.Path, q.Skip)
		err = errors.Join(mergeErr, err)
	}
	selected.Path = q.Path
	selected.Warnings = append(selected.Warnings, out.warnings...)
	return selected, err
}

// collisionsOf returns the selected files that may repeat another version, and those other versions.
func (o output) collisionsOf(selected []File) (files []File) {
	isSelected := make(map[dirtar.Extent]bool)
	for _, f := range selected {
		isSelected[f.Content] = true
	}
	listed := make(map[dirtar.Extent]bool)
	for _, pair := range o.collisions {
		for _, version := range pair {
			if isSelected[pair[1]] && !listed[version] {
				listed[version] = true
				files = append(files, File{Content: version})
			}
		}
	}
	return files
}

// hash returns the SHA-256 of each file.
func (r Reader) hash(ctx context.Context, files []File) (map[dirtar.Extent]string, error) {
	var mu sync.Mutex
	sums := make(map[dirtar.Extent]string)
	err := r.Read(ctx, files, func(f File, content io.Reader) error {
		sum := sha256.New()
		_, err := io.Copy(sum, content)
		mu.Lock()
		defer mu.Unlock()
		sums[f.Content] = string(sum.Sum(nil))
		return err
	})
	return sums, err
}

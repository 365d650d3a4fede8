package runfiles

import (
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"io/fs"
	"path"
	"path/filepath"
	"slices"
	"sync"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/delivery"
	"github.com/gangd/gangd/internal/store/dirtar"
	"github.com/gangd/gangd/internal/store/pieces"
)

// maxListingBytes limits the leader's memory for listing one output, over all its members and attempts. It is enough
// for about 450,000 files.
const maxListingBytes = 256 << 20

// output is the listed output of a gang.
type output struct {
	parts    []gang.OutputPart
	contents map[dirtar.ContentsKey]dirtar.Contents
	// allVersions is the merged directory, if no two versions of a file are equal.
	allVersions dirtar.Index
	// collisions holds the pairs of versions that may be equal, because they have the same size.
	collisions [][2]dirtar.Extent
	// omittedLinks holds paths of links that the nodes did not store.
	omittedLinks []string
	incomplete   bool
	warnings     []string
}

func (o output) has(name string) bool {
	_, found := o.allVersions[name]
	return found
}

// listOutput lists the parts that a download would merge. It leaves out the entries whose names lack the prefix.
func (r Reader) listOutput(ctx context.Context, g *gang.Record, prefix string) (output, error) {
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
	out := output{omittedLinks: listing.OmittedLinks, incomplete: listing.Incomplete, warnings: listing.Warnings}
	// The checkpoint directory of an earlier attempt does not count as a result on its own.
	isResult := func(p gang.OutputPart) bool {
		return g.State != gang.Succeeded || !p.Checkpoint || p.Attempt == g.Attempt
	}
	if slices.ContainsFunc(listing.Parts, isResult) {
		out.parts = listing.Parts
	}
	out.contents, err = r.readAllContents(ctx, g.ID, out.parts, prefix)
	if errors.Is(err, dirtar.ErrTooManyEntries) {
		return output{}, gang.Refuse("the output of %s has too many files for -from: use gangd download, and push the directory", g.ID)
	} else if err != nil {
		return output{}, err
	}
	out.allVersions, err = dirtar.MergeIndex(out.parts, out.contents, func(existing, created dirtar.Extent) bool {
		if existing != created {
			out.collisions = append(out.collisions, [2]dirtar.Extent{existing, created})
		}
		return existing == created
	})
	return out, err
}

// readAllContents lists the parts, within maxListingBytes. Equal parts are read once, but each counts against the
// limit, because each can add entries to the merged directory.
func (r Reader) readAllContents(ctx context.Context, id gang.ID, parts []gang.OutputPart, prefix string) (map[dirtar.ContentsKey]dirtar.Contents, error) {
	all := make(map[dirtar.ContentsKey]dirtar.Contents)
	remaining := maxListingBytes
	for _, part := range parts {
		key := dirtar.ContentsKeyOf(part)
		if _, listed := all[key]; !listed {
			contents, err := r.readContents(ctx, id, part, prefix, remaining)
			if err != nil {
				return nil, err
			}
			all[key] = contents
		}
		remaining -= all[key].MemoryBytes()
		if remaining < 0 {
			return nil, dirtar.ErrTooManyEntries
		}
	}
	return all, nil
}

func (r Reader) readContents(ctx context.Context, id gang.ID, part gang.OutputPart, prefix string, limit int) (dirtar.Contents, error) {
	a := part.Artifact()
	if !a.IsOutputOf(id) {
		return nil, gang.Refuse("the output of %s lists %s, which does not belong to it", id, a.Key)
	}
	if part.File != "" {
		return dirtar.ReadContents(part, io.NewSectionReader(nil, 0, 0), prefix, limit) // a single file has no headers to read
	}
	archive, err := pieces.OpenVerified(ctx, r.Store, a)
	if err != nil {
		return nil, err
	}
	defer archive.Close()
	return dirtar.ReadContents(part, archive, prefix, limit)
}

// selectOutput selects a path of the output. Equal versions of a file count once, as in a download. To find them, it
// reads the selected files that several members or attempts wrote with the same size.
func (r Reader) selectOutput(ctx context.Context, q Query, out output) (Selection, error) {
	if len(out.allVersions) == 0 {
		return Selection{}, errNoFiles
	}
	selected, err := out.selectIn(out.allVersions, q)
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
		selected, err = out.selectIn(merged, q)
		err = errors.Join(mergeErr, err)
	}
	selected.Path = q.Path
	selected.Warnings = append(selected.Warnings, out.warnings...)
	return selected, err
}

// selectIn selects the query's path in a merge of the output. It first adds the omitted links to the index, as links
// that lead outside, unless another member or attempt has supplied their paths.
func (o output) selectIn(index dirtar.Index, q Query) (Selection, error) {
	for _, name := range o.omittedLinks {
		if filepath.IsLocal(name) && !isTaken(index, name) {
			index.Add(name, dirtar.Node{Type: fs.ModeSymlink, Target: "/"})
		}
	}
	return selectIn(index, q.Path, q)
}

// isTaken reports whether the index has a name, or has something other than a folder in place of one of its parents.
func isTaken(index dirtar.Index, name string) bool {
	for parent := path.Dir(name); parent != "."; parent = path.Dir(parent) {
		if node, exists := index[parent]; exists && !node.Type.IsDir() {
			return true
		}
	}
	_, exists := index[name]
	return exists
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

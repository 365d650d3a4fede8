// Package runfiles finds and reads a directory or file that a gang has left in the blob store, without unpacking it.
//
// Paths are those of the directory that "gangd run -o" writes: the merged output, with the checkpoint in a folder.
package runfiles

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/checkpoint"
	"github.com/gangd/gangd/internal/store/dirtar"
)

// finalFolder is the checkpoint's folder in a download whose output has a gang.CheckpointFolder of its own.
const finalFolder = gang.CheckpointFolder + ".final"

// errNoFiles means that a gang has no output at all.
var errNoFiles = errors.New("no output")

// Reader reads the files of gangs. An error is a *gang.RefusedError if the query is wrong, and wraps gang.ErrNotNow
// while nodes are uploading the files.
type Reader struct {
	Store *blob.Store
	// SharedDir returns a template's checkpoint_dir, or "" if that is unknown.
	SharedDir func(ctx context.Context, template string) string
	// OnRead, if set, is called with the size of each read of a file's content, also concurrently.
	OnRead func(bytes int)
}

// Query selects a directory or a file of a gang.
type Query struct {
	Gang *gang.Record
	// Path is clean and relative. "." is the whole output or, if a gang has succeeded without any, its checkpoint.
	Path string
	// Partial accepts output that may lack files, or whose files may be cut short. It also omits the links that lead outside.
	Partial bool
	// CheckpointErr says why the gang's checkpoint cannot be read, or is nil.
	CheckpointErr error
	// Skip reports whether to leave out a file or folder of the selection.
	Skip func(name string, isFolder bool) bool
}

// File is a regular file of a Selection.
type File struct {
	// Path is relative to the selected directory. For a selected file, it is the file's name.
	Path    string
	Content dirtar.Extent
}

// Selection is the result of a Query. Links are replaced by what they lead to.
type Selection struct {
	// Path is Query.Path, or the checkpoint's folder if that stands in for the output.
	Path  string
	Files []File
	// Checkpoint is set if the files are from a checkpoint.
	Checkpoint *gang.Saved
	// OmitsLinks is true if a link that leads outside was left out.
	OmitsLinks bool
	Warnings   []string
}

// Select lists the files of a query.
func (r Reader) Select(ctx context.Context, q Query) (Selection, error) {
	g := q.Gang
	folder, inCheckpoint, _ := strings.Cut(q.Path, "/")
	inCheckpoint = path.Clean(inCheckpoint)
	hasFinal := g.State == gang.Succeeded && q.CheckpointErr == nil
	unusable := checkOutput(q)
	switch {
	case folder == finalFolder, folder == gang.CheckpointFolder && unusable != nil && g.State != gang.Finishing:
		return r.selectCheckpoint(ctx, q, inCheckpoint)
	case unusable != nil:
		return Selection{}, unusable
	}
	if folder == gang.CheckpointFolder {
		// The rest of the output is needed only if it has its own folder of that name.
		named, err := r.listOutput(ctx, g, folder)
		if err != nil {
			return Selection{}, err
		}
		if !named.has(folder) {
			return r.selectCheckpoint(ctx, q, inCheckpoint)
		}
	}
	out, err := r.listOutput(ctx, g, "")
	switch {
	case err != nil:
		return Selection{}, err
	case out.incomplete && !q.Partial:
		return Selection{}, gang.Refuse("the output of %s is incomplete (%s); to push it anyway, use -partial", g.ID, strings.Join(out.warnings, "; "))
	}
	selected, err := r.selectOutput(ctx, q, out)
	switch {
	case errors.Is(err, errNoFiles) && q.Path == "." && hasFinal:
		q.Path = gang.CheckpointFolder
		return r.selectCheckpoint(ctx, q, ".")
	case errors.Is(err, errNoFiles):
		return Selection{}, gang.Refuse("%s has no output%s", g.ID, checkpointHint(q))
	case errors.As(err, new(pathError)):
		return Selection{}, gang.Refuse("the output of %s %v%s", g.ID, err, checkpointHint(q))
	}
	return selected, err
}

// checkOutput returns the reason why the gang's state keeps its output from being used, or nil.
func checkOutput(q Query) error {
	switch g := q.Gang; {
	case g.State == gang.Finishing:
		return uploadingError(g.ID)
	case !g.State.Terminal():
		return gang.Refuse("%s is %s and has no output yet%s", g.ID, g.State, checkpointHint(q))
	case g.State != gang.Succeeded && !q.Partial:
		return gang.Refuse("%s did not succeed, so its files may be cut short; to push them anyway, use -partial%s", g.ID, checkpointHint(q))
	}
	return nil
}

func uploadingError(id gang.ID) error {
	return fmt.Errorf("the nodes of %s are still uploading its output: %w", id, gang.ErrNotNow)
}

// checkpointHint returns a suffix for an error about the output, if the gang has a checkpoint.
func checkpointHint(q Query) string {
	if q.CheckpointErr != nil {
		return ""
	}
	return fmt.Sprintf("; for its checkpoint, use %s:%s", q.Gang.ID, gang.CheckpointFolder)
}

// selectCheckpoint selects name in the gang's newest checkpoint.
func (r Reader) selectCheckpoint(ctx context.Context, q Query, name string) (Selection, error) {
	if q.CheckpointErr != nil {
		return Selection{}, q.CheckpointErr
	}
	files, perRank, err := checkpoint.Reader{Store: r.Store, SharedDir: r.SharedDir}.List(ctx, q.Gang)
	if errors.Is(err, gang.ErrNotDownloadable) {
		return Selection{}, gang.Refuse("%s: %v", q.Gang.ID, err)
	} else if err != nil {
		return Selection{}, err
	}
	selected, err := selectIn(checkpointIndex(files), name, q)
	if err != nil {
		return Selection{}, gang.Refuse("the checkpoint of %s %v", q.Gang.ID, err)
	}
	selected.Path = q.Path
	selected.Checkpoint = &q.Gang.Checkpoints()[0]
	if perRank && name == "." {
		selected.Warnings = append(selected.Warnings, "several ranks saved the same path, so the files of each rank are in rank-N")
	}
	return selected, nil
}

func checkpointIndex(files []client.CheckpointFile) dirtar.Index {
	index := dirtar.Index{}
	for _, f := range files {
		switch f.Type {
		case client.FileDirectory:
			index.Add(f.Path, dirtar.Node{Type: fs.ModeDir})
		case client.FileSymlink:
			index.Add(f.Path, dirtar.Node{Type: fs.ModeSymlink, Target: path.Clean(f.Target)})
		case client.FileHardLink:
			index.Add(f.Path, index[f.Target])
		default:
			index.Add(f.Path, wholeObject(gang.Artifact{Key: f.Key, SHA256: f.SHA256, Bytes: f.Bytes}))
		}
	}
	return index
}

func wholeObject(a gang.Artifact) dirtar.Node {
	return dirtar.Node{Content: dirtar.Extent{Object: a, Bytes: a.Bytes}}
}

package spool

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/plugins/driver/allocdir"
	"github.com/gangd/gangd/plugins/driver/lane"
)

// logName is the file that describes a spooled log.
const logName = "log.json"

// Log is the part of a member's log that its keeper has not uploaded.
type Log struct {
	BlobURL  string            `json:"blob_url"`
	Segments map[string][]byte `json:"segments"` // by key
	// Files names the other segments by key. They are in Dir until the log is kept, and then beside its description.
	Files map[string]string `json:"files,omitempty"`
	Dir   string            `json:"-"`
}

// NewLogDir returns an unused path for Log.Dir, or "" if the lane has no allocation directory.
func NewLogDir(alloc allocdir.Dir) string {
	if alloc == "" {
		return ""
	}
	return filepath.Join(filepath.Dir(alloc.CurrentRun()), "log-"+rand.Text())
}

// KeepLog leaves a log to the driver plugin, so that a slow or hung store does not delay its lane.
func KeepLog(alloc allocdir.Dir, laneDir lane.Dir, l Log) error {
	if alloc == "" {
		return errors.New("the lane has no allocation directory")
	}
	spool, err := open(alloc, laneDir)
	if err != nil {
		return err
	}
	dir := cmp.Or(l.Dir, NewLogDir(alloc))
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(dir, logName), gang.Encode(l), 0o600); err != nil {
		return err
	}
	return alloc.MoveOut(dir, entryPath(spool, laneDir))
}

func uploadLog(ctx context.Context, dir string, content []byte, timeout time.Duration) error {
	var l Log
	if err := json.Unmarshal(content, &l); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(blob.WithOutageWait(ctx, func(error) {}), timeout)
	defer cancel()
	store, err := blob.Open(ctx, l.BlobURL)
	if err != nil {
		return err
	}
	defer store.Close()
	keys := slices.AppendSeq(slices.Collect(maps.Keys(l.Segments)), maps.Keys(l.Files))
	slices.Sort(keys) // readers take a segment for final once a later one exists
	for _, key := range keys {
		if name, onDisk := l.Files[key]; onDisk {
			err = uploadSegment(ctx, store, key, filepath.Join(dir, name))
		} else {
			err = store.Replace(ctx, key, l.Segments[key], "text/plain")
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// uploadSegment deletes the file afterwards, so that a repeated upload continues where this one stopped.
func uploadSegment(ctx context.Context, store *blob.Store, key, file string) error {
	content, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if err := store.Replace(ctx, key, content, "text/plain"); err != nil {
		return err
	}
	return os.Remove(file)
}

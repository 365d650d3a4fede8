package spool

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/ranklog"
	"github.com/gangd/gangd/plugins/driver/allocdir"
	"github.com/gangd/gangd/plugins/driver/lane"
)

const (
	// logFile is the file that describes a spooled log.
	logFile = "log.json"
	// logDirPrefix is the prefix of a log's directory name while the directory is in the allocation.
	logDirPrefix = "log-"
)

// Log is the part of a member's log that its keeper has not uploaded.
type Log struct {
	BlobURL string `json:"blob_url"`
	// Prefix, followed by the name of a file in Dir, is the key of that segment.
	Prefix string `json:"prefix,omitempty"`
	// Segments holds the segments that have no file, by key.
	Segments map[string][]byte `json:"segments"`
	// Files maps keys to the names of segments in Dir. Only keepers that set no Prefix write it.
	Files map[string]string `json:"files,omitempty"`
	Dir   string            `json:"-"`
}

// Register creates l.Dir and describes the log there, so that KeepAbandonedLogs works after its keeper was killed.
func (l *Log) Register(alloc allocdir.Dir) error {
	if alloc == "" {
		return errors.New("the lane has no allocation directory")
	}
	if l.Dir == "" {
		l.Dir = filepath.Join(filepath.Dir(alloc.CurrentRun()), logDirPrefix+rand.Text())
	}
	if err := os.MkdirAll(l.Dir, 0o700); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(l.Dir, logFile), gang.Encode(l), 0o600)
}

// KeepLog hands a log over to the driver plugin, so that a slow or hung store does not delay its lane.
func KeepLog(alloc allocdir.Dir, laneDir lane.Dir, l Log) error {
	if len(l.Segments) > 0 { // otherwise the stored description is complete, and a full disk must not corrupt it
		if err := l.Register(alloc); err != nil {
			return err
		}
	}
	return moveLog(alloc, laneDir, l.Dir)
}

// KeepAbandonedLogs moves the logs of a keeper that has died to the spool.
func KeepAbandonedLogs(alloc allocdir.Dir, laneDir lane.Dir) error {
	if alloc == "" {
		return nil
	}
	parent := filepath.Dir(alloc.CurrentRun())
	entries, err := os.ReadDir(parent)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, entry := range entries {
		if entry.IsDir() && strings.HasPrefix(entry.Name(), logDirPrefix) {
			err = errors.Join(err, moveLog(alloc, laneDir, filepath.Join(parent, entry.Name())))
		}
	}
	return err
}

func moveLog(alloc allocdir.Dir, laneDir lane.Dir, dir string) error {
	spool, err := ensureSpool(alloc, laneDir)
	if err != nil {
		return err
	}
	return alloc.MoveOut(dir, entryPath(spool, laneDir))
}

// files returns the names of the segments in dir, by key.
func (l Log) files(dir string) (map[string]string, error) {
	if l.Prefix == "" {
		return l.Files, nil
	}
	entries, err := os.ReadDir(dir)
	files := make(map[string]string)
	for _, entry := range entries {
		if ranklog.IsSegment(entry.Name()) {
			files[l.Prefix+entry.Name()] = entry.Name()
		}
	}
	return files, err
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
	files, err := l.files(dir)
	if err != nil {
		return err
	}
	keys := slices.AppendSeq(slices.Collect(maps.Keys(l.Segments)), maps.Keys(files))
	slices.Sort(keys) // readers treat a segment as final once a later one exists
	for _, key := range keys {
		if name, onDisk := files[key]; onDisk {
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

// uploadSegment uploads a segment and then deletes its file, so that a repeated upload continues where this one stopped.
func uploadSegment(ctx context.Context, store *blob.Store, key, file string) error {
	content, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	stored, err := store.Stat(ctx, key)
	if err != nil && !errors.Is(err, blob.ErrNotFound) {
		return err
	}
	if int64(len(content)) > stored.Bytes { // a crash of the host may have truncated a file that was uploaded already
		if err := store.Replace(ctx, key, content, "text/plain"); err != nil {
			return err
		}
	}
	return os.Remove(file)
}

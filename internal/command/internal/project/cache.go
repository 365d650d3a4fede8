package project

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"
)

// cacheLifetime exceeds the time for which a cluster reports an upload as stored.
const cacheLifetime = 48 * time.Hour

// cache maps the digests of a project's segments to their parts. An entry depends only on
// content, so it holds for any cluster and tenant, and never becomes wrong.
type cache map[uint64][]Part

func cacheFile(dir, root string) string {
	return filepath.Join(dir, fmt.Sprintf("%x.json", sha256.Sum256([]byte(root))))
}

// loadCache returns the segments that the project at root had last time, or nil.
func loadCache(dir, root string) cache {
	if dir == "" {
		return nil
	}
	content, err := os.ReadFile(cacheFile(dir, root))
	if err != nil {
		return nil
	}
	var known cache
	if err := json.Unmarshal(content, &known); err != nil {
		return nil
	}
	return known
}

// saveCache replaces a project's entries atomically, because commands can run concurrently.
func saveCache(dir, root string, packed []packedSegment) error {
	if dir == "" {
		return nil
	}
	known := make(cache)
	for _, s := range packed {
		known[s.digest] = s.parts
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	pruneCache(dir)
	file, err := os.CreateTemp(dir, "")
	if err != nil {
		return err
	}
	defer os.Remove(file.Name())
	if err := errors.Join(json.NewEncoder(file).Encode(known), file.Close()); err != nil {
		return err
	}
	return os.Rename(file.Name(), cacheFile(dir, root))
}

// pruneCache deletes expired entries. It ignores errors, because the next command tries again.
func pruneCache(dir string) {
	entries, _ := os.ReadDir(dir)
	for _, entry := range entries {
		if info, err := entry.Info(); err == nil && time.Since(info.ModTime()) > cacheLifetime {
			_ = os.Remove(filepath.Join(dir, entry.Name()))
		}
	}
}

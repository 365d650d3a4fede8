// Package partial stores what the members of a gang wrote in attempts that did not succeed.
// All objects are below the gang's result prefix, so they expire with it.
package partial

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/dirtar"
)

const (
	// batchBytes limits an archive. A larger file is uploaded by itself, without a copy.
	batchBytes = 128 << 20
	// entryBytes estimates an entry's header and padding in an archive.
	entryBytes = 1 << 10
	// manifestTimeout is the time for the last manifest, after the upload's own limit.
	manifestTimeout = 30 * time.Second
)

// manifest lists what one member has uploaded so far.
type manifest struct {
	Parts   []gang.OutputPart `json:"parts"`
	Warning string            `json:"warning,omitempty"`
	// Deadline is in Unix milliseconds. It is 0 once the upload has ended.
	Deadline int64 `json:"deadline_ms,omitempty"`
}

const (
	manifestName = "%d-%d.json" // attempt and member
	// progressSuffix keeps a late request for an earlier version from overwriting the final manifest.
	progressSuffix = ".progress"
)

func manifestPrefix(id gang.ID) string { return gang.ResultPrefix(id) + "partial/" }

// Limits bound what is kept of one member over all attempts, and the duration of each upload.
type Limits struct {
	MaxBytes int64
	Timeout  time.Duration
}

// Upload stores the files of one member.
type Upload struct {
	Limits
	Store           *blob.Store
	Gang            gang.ID
	Attempt, Member int
	// Staging holds one archive at a time.
	Staging *os.File
}

// Run uploads the smallest files first, and updates the manifest as it goes, so that a limit or
// the loss of the node costs as few files as possible. Repeating it skips the stored objects.
// After an error, a later call may store more.
func (u Upload) Run(ctx context.Context, list func(context.Context) *dirtar.Listing) error {
	var outage atomic.Bool
	ctx, cancel := context.WithTimeout(blob.WithOutageWait(ctx, func(error) { outage.Store(true) }), u.Timeout+manifestTimeout)
	defer cancel()
	limited, cancel := context.WithTimeoutCause(ctx, u.Timeout, fmt.Errorf("over the node's partial_output_timeout of %v", u.Timeout))
	defer cancel()
	m := manifest{Deadline: gang.Millis(time.Now().Add(u.Timeout + manifestTimeout))}
	if err := u.write(ctx, u.Attempt, m); err != nil {
		return err
	}
	files := list(limited)
	defer files.Close()
	for _, batch := range u.batches(files) {
		part, err := u.put(limited, files, batch)
		if err != nil {
			for _, e := range batch {
				files.Skip(e.Name, cmp.Or(context.Cause(limited), err))
			}
			continue
		}
		m.Parts = append(m.Parts, part)
		_ = u.write(ctx, u.Attempt, m) // the last one counts
	}
	m.Warning, m.Deadline = files.Warning(), 0
	err := u.write(ctx, u.Attempt, m)
	if err == nil && m.Parts != nil {
		err = u.prune(ctx)
	}
	if err == nil && outage.Load() { // the store, and not the size of the files, may have used up the time
		err = context.Cause(limited)
	}
	return err
}

func (u Upload) write(ctx context.Context, attempt int, m manifest) error {
	key := manifestPrefix(u.Gang) + fmt.Sprintf(manifestName, attempt, u.Member)
	if m.Deadline != 0 {
		key += progressSuffix
	}
	return u.Store.Replace(ctx, key, gang.Encode(m), "application/json")
}

// prune deletes the member's oldest attempts until the rest fit MaxBytes. It disregards later attempts,
// so that a stale upload cannot harm them.
func (u Upload) prune(ctx context.Context) error {
	prefix := gang.PartialPrefix(u.Gang, u.Member)
	keys, sizes := make(map[int][]string), make(map[int]int64)
	err := u.Store.Walk(ctx, prefix, func(o blob.Object) error {
		if n, err := strconv.Atoi(path.Base(path.Dir(o.Key))); err == nil {
			keys[n], sizes[n] = append(keys[n], o.Key), sizes[n]+o.Bytes
		}
		return nil
	})
	deleted := manifest{Warning: fmt.Sprintf("its files were deleted, because later attempts filled the partial_output_max_mib of %d", u.MaxBytes>>20)}
	for n, total := u.Attempt-1, sizes[u.Attempt]; n > 0 && err == nil; n-- {
		if total += sizes[n]; total > u.MaxBytes && keys[n] != nil {
			if err = u.write(ctx, n, deleted); err == nil {
				err = u.Store.Remove(ctx, keys[n]...)
			}
		}
	}
	return err
}

func (u Upload) batches(files *dirtar.Listing) (batches [][]*dirtar.Entry) {
	rank := map[bool]int{true: 1}
	slices.SortStableFunc(files.Entries, func(a, b *dirtar.Entry) int {
		return cmp.Or(rank[a.Incidental]-rank[b.Incidental], cmp.Compare(a.Bytes, b.Bytes))
	})
	left, room, anyFile := u.MaxBytes, int64(0), false
	for _, e := range files.Entries {
		if e.Bytes > left-entryBytes {
			files.Skip(e.Name, fmt.Errorf("over the node's partial_output_max_mib of %d", u.MaxBytes>>20))
			continue
		}
		size := e.Bytes + entryBytes + int64(len(e.Name))
		if size > room {
			batches, room = append(batches, nil), batchBytes
		}
		batches[len(batches)-1] = append(batches[len(batches)-1], e)
		left, room, anyFile = left-size, room-size, anyFile || !e.Type.IsDir()
	}
	if !anyFile {
		return nil
	}
	return batches
}

func (u Upload) put(ctx context.Context, files *dirtar.Listing, batch []*dirtar.Entry) (part gang.OutputPart, err error) {
	content := u.Staging
	if e := batch[0]; e.Bytes > batchBytes {
		if content, err = e.Open(); err != nil {
			return part, err
		}
		defer content.Close()
		info, err := content.Stat()
		part.File, part.Executable = e.Name, err == nil && info.Mode()&0o100 != 0
	} else {
		_, err := content.Seek(0, io.SeekStart)
		if err := errors.Join(err, content.Truncate(0), files.Pack(ctx, content, batch)); err != nil {
			return part, err
		}
	}
	a, err := u.Store.PutContent(ctx, fmt.Sprintf("%s%d/", gang.PartialPrefix(u.Gang, u.Member), u.Attempt), content, "", "application/octet-stream")
	part.Member, part.Key, part.SHA256, part.Bytes = u.Member, a.Key, a.SHA256, a.Bytes
	return part, err
}

package delivery

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/retry"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/dirtar"
	"github.com/gangd/gangd/internal/store/pieces"
)

const (
	// progressTimeout is how long readers wait for an upload after its last progress report.
	progressTimeout  = time.Minute
	progressInterval = progressTimeout / 3
)

// PutArchive stores a listing as a tar archive among the results of a gang. Files that cannot be read are skipped.
func PutArchive(ctx context.Context, store *blob.Store, id gang.ID, files *dirtar.Listing) (gang.Artifact, error) {
	for {
		a, err := pieces.Put(ctx, store, gang.ResultPrefix(id), func(w *pieces.Writer) error { return files.Pack(ctx, w) })
		if !errors.Is(err, dirtar.ErrPackAgain) { // each retry skips one more file, so the loop ends
			return a, err
		}
	}
}

// Upload is a delivery whose files are still on the member's node.
type Upload struct {
	Ref
	// Files is the output. Checkpoint has the files of the checkpoint directories, unless they are stored as a checkpoint.
	Files, Checkpoint *dirtar.Listing
	Unflushed         bool
}

// Put uploads the delivery, and returns once it is durable. A repeated call sends only the missing objects.
func (u Upload) Put(ctx context.Context, store *blob.Store) error {
	m := Manifest{Unflushed: u.Unflushed}
	var warnings []string
	if u.Unflushed {
		warnings = append(warnings, "its node restarted just after the attempt, so files may be cut short")
	}
	for _, files := range []*dirtar.Listing{u.Files, u.Checkpoint} {
		if files.Empty() {
			continue
		}
		a, err := PutArchive(ctx, store, u.Gang, files)
		if err != nil {
			return err
		}
		m.Parts = append(m.Parts, gang.OutputPart{Member: u.Member, Key: a.Key, SHA256: a.SHA256, Bytes: a.Bytes, Checkpoint: files == u.Checkpoint})
		m.Incomplete = m.Incomplete || files.Incomplete()
		if warning := files.Warning(); warning != "" {
			warnings = append(warnings, warning)
		}
	}
	m.OmittedLinks = u.Files.OmittedLinks()
	m.OmittedCheckpointLinks = u.Checkpoint.OmittedLinks()
	m.Warning = strings.Join(warnings, "; ")
	return store.Replace(ctx, u.key(), gang.Encode(m), "application/json")
}

// Announce periodically writes a progress report, which makes readers wait for the delivery, until ctx ends. It
// writes the first report after delay. A short upload needs no report, because readers also wait for any upload that
// the gang's record expects.
func Announce(ctx context.Context, store *blob.Store, r Ref, delay time.Duration) {
	for retry.Sleep(ctx, delay) == nil {
		m := Manifest{Deadline: gang.Millis(time.Now().Add(progressTimeout))}
		_ = store.Replace(ctx, r.key()+progressSuffix, gang.Encode(m), "application/json") // ignore errors, because the upload itself reports an outage
		delay = progressInterval
	}
}

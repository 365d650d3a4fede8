// Package delivery stores and finds the files that a gang's members wrote.
//
// A delivery is the set of files that one member wrote in one attempt, whether or not the attempt succeeded. The
// member's node uploads it after the attempt, and writes its manifest last. All objects are below the gang's result
// prefix:
//
//	artifacts/GANG/partial/ATTEMPT-MEMBER.json           the manifest
//	artifacts/GANG/partial/ATTEMPT-MEMBER.json.progress  marks an upload in progress
//	artifacts/GANG/partial/ATTEMPT-MEMBER.links          the links that a runner's result directory omits
//	artifacts/GANG/SHA256.*                              archives, as package pieces stores them
//
// A gang's output is the merge of its deliveries, the newest attempt first.
package delivery

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
)

const (
	manifestName = "%d-%d.json" // the arguments are the attempt and the member
	// progressSuffix gives progress reports a separate key, so that a delayed one cannot overwrite the final manifest.
	progressSuffix   = ".progress"
	maxManifestBytes = 64 << 20
)

// Ref names a delivery.
type Ref struct {
	Gang            gang.ID
	Attempt, Member int
}

func manifestPrefix(id gang.ID) string { return gang.ResultPrefix(id) + "partial/" }

func (r Ref) key() string {
	return manifestPrefix(r.Gang) + fmt.Sprintf(manifestName, r.Attempt, r.Member)
}

// Manifest describes a delivery.
type Manifest struct {
	Parts []gang.OutputPart `json:"parts"`
	// Warning describes any entries that were not stored.
	Warning string `json:"warning,omitempty"`
	// Incomplete is true if a regular file was not stored.
	Incomplete bool `json:"incomplete,omitempty"`
	// OmittedLinks and OmittedCheckpointLinks name links that were not stored, because their targets are elsewhere.
	OmittedLinks           []string `json:"omitted_links,omitempty"`
	OmittedCheckpointLinks []string `json:"omitted_checkpoint_links,omitempty"`
	// Unflushed is true if the node restarted before the files were synced to its disk, so any of them may be truncated.
	Unflushed bool `json:"unflushed,omitempty"`
	// Deadline is the time by which an upload in progress must report again, in Unix milliseconds.
	Deadline int64 `json:"deadline_ms,omitempty"`
}

// Read returns the manifest of a finished upload. The error wraps blob.ErrNotFound until the upload has finished.
func Read(ctx context.Context, store *blob.Store, r Ref) (Manifest, error) {
	if err := store.Revalidate(ctx, r.key()); err != nil {
		return Manifest{}, err
	}
	return readManifest(ctx, store, r.key())
}

func readManifest(ctx context.Context, store *blob.Store, key string) (Manifest, error) {
	content, err := store.ReadRange(ctx, key, 0, maxManifestBytes)
	if err != nil {
		return Manifest{}, err
	}
	var m Manifest
	if json.Unmarshal(content, &m) != nil {
		return Manifest{Warning: "its files are missing, because " + key + " is damaged", Incomplete: true}, nil
	}
	return m, nil
}

// Output returns the member's output as the gang's record lists it, or nil.
func (m Manifest) Output(r Ref) *gang.Output {
	for _, p := range m.Parts {
		if a := p.Artifact(); !p.Checkpoint && a.IsResultOf(r.Gang) {
			o := gang.OutputOf(r.Member, a)
			o.Warning = m.Warning
			o.Incomplete = m.Incomplete
			return &o
		}
	}
	return nil
}

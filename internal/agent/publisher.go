package agent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/checkpoint"
	"github.com/gangd/gangd/internal/store/delivery"
)

// maxResultLookups limits the concurrent requests for one gang's files.
const maxResultLookups = 16

// publisher writes manifests for the coordinator.
type publisher struct{ store *blob.Store }

// Publish implements leader.Publisher.
func (p publisher) Publish(ctx context.Context, key string, m msg.Manifest) (msg.Manifest, error) {
	if err := p.checkFilesExist(ctx, m); err != nil {
		return m, err
	}
	m, err := p.addDeliveries(ctx, m)
	if err != nil {
		return m, err
	}
	if m.Final != nil {
		final, err := checkpoint.CommitFinal(ctx, p.store, m.Gang, *m.Final, m.FinalMembers)
		if err != nil {
			return m, fmt.Errorf("commit the final checkpoint: %w", explainMissing(err))
		}
		m.Final = final
	}
	return p.writeManifest(ctx, key, m)
}

// addDeliveries returns m with the outputs that nodes have uploaded. It fails unless all uploads have ended.
func (p publisher) addDeliveries(ctx context.Context, m msg.Manifest) (msg.Manifest, error) {
	outputs := make([]*gang.Output, len(m.Uploading))
	lookups, ctx := errgroup.WithContext(ctx)
	lookups.SetLimit(maxResultLookups)
	for i, member := range m.Uploading {
		lookups.Go(func() (err error) {
			outputs[i], err = p.deliveredOutput(ctx, delivery.Ref{Gang: m.Gang, Attempt: m.Attempt, Member: member})
			return err
		})
	}
	if err := lookups.Wait(); err != nil {
		return m, err
	}
	record := gang.Record{ID: m.Gang, Artifact: m.Artifact, Outputs: m.Outputs}
	for _, o := range outputs {
		if o == nil {
			continue
		}
		if record.AddOutput(*o) {
			m.MoreOutput = true
		}
	}
	m.Artifact = record.Artifact
	m.Outputs = record.Outputs
	return m, nil
}

// deliveredOutput returns the output that a member has uploaded. It returns nil for a member that uploaded only a checkpoint.
func (p publisher) deliveredOutput(ctx context.Context, ref delivery.Ref) (*gang.Output, error) {
	manifest, err := delivery.Read(ctx, p.store, ref)
	switch {
	case errors.Is(err, blob.ErrNotFound):
		return nil, fmt.Errorf("member %d: %w", ref.Member, msg.ErrNotUploaded)
	case err != nil:
		return nil, err
	case manifest.Unflushed:
		return nil, fmt.Errorf("member %d: %w", ref.Member, msg.ErrUploadDamaged)
	}
	o := manifest.Output(ref)
	if o != nil {
		o.Warning = step.Clip(o.Warning)
	}
	return o, nil
}

// writeManifest publishes m and returns it. If the gang already has a manifest, it returns that one instead.
func (p publisher) writeManifest(ctx context.Context, key string, m msg.Manifest) (msg.Manifest, error) {
	err := p.store.Publish(ctx, key, m)
	var published *blob.PublishedError
	if !errors.As(err, &published) {
		return m, err
	}
	var existing msg.Manifest
	if json.Unmarshal(published.Existing, &existing) != nil || existing.Gang != m.Gang {
		return existing, fmt.Errorf("%w: %w", msg.ErrPublished, err)
	}
	return existing, p.checkFilesExist(ctx, existing)
}

// checkFilesExist checks that this agent can see the manifest's files, so that a gang cannot succeed with a result
// that only its nodes can read. The coordinator retries after an error, as in an outage, because this agent's mount
// may be the one at fault.
func (p publisher) checkFilesExist(ctx context.Context, m msg.Manifest) error {
	files := []*gang.Artifact{m.Artifact, m.Thumbnail}
	for _, o := range m.Outputs {
		files = append(files, o.Artifact(m.Gang))
	}
	lookups, ctx := errgroup.WithContext(ctx)
	lookups.SetLimit(maxResultLookups)
	for _, f := range files {
		if f != nil {
			lookups.Go(func() error { _, err := p.store.Stat(ctx, f.Key); return err })
		}
	}
	return explainMissing(lookups.Wait())
}

// explainMissing adds msg.ErrResultMissing and advice to a not-found error. Such an error means that this agent
// cannot find an object that a node has stored.
func explainMissing(err error) error {
	if errors.Is(err, blob.ErrNotFound) {
		return fmt.Errorf("%w: share one store between nodes and agents, and copy the node's files into it: %w", msg.ErrResultMissing, err)
	}
	return err
}

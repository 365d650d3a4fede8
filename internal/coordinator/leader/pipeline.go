package leader

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/internal/coordinator"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// parallelArchiveReads limits the requests to the blob store for one array.
const parallelArchiveReads = 16

// Array returns the elements of an array that have not been deleted, sorted by index. If tenant is not empty, another
// tenant's array is reported as not found.
func (l *Loop) Array(ctx context.Context, id gang.ID, tenant string) ([]ganginfo.Status, error) {
	current, archived, err := l.findGroup(ctx, id, tenant)
	if err != nil {
		return nil, err
	}
	all := slices.DeleteFunc(append(current, archived...), func(g ganginfo.Status) bool { return g.Array == nil || g.Array.ID != id })
	if len(all) == 0 {
		return nil, fmt.Errorf("find array %s: %w", id, gang.ErrNotFound)
	}
	slices.SortFunc(all, func(a, b ganginfo.Status) int { return a.Array.Index - b.Array.Index })
	return all, nil
}

// ChangeArray applies an action to each element whose state allows it. It is idempotent.
func (l *Loop) ChangeArray(ctx context.Context, id gang.ID, action gang.ArrayAction, by gang.Actor) error {
	return l.command(ctx, func(reply int) msg.Input { return msg.ArrayRequest{ID: id, Action: action, By: by, Reply: reply} })
}

// findGroup returns a gang or the elements of an array, from Consul and from the archive. It treats another tenant's
// ID exactly like an unknown one, even during an outage, so that the response does not reveal whether the ID exists.
func (l *Loop) findGroup(ctx context.Context, id gang.ID, tenant string) (current, archived []ganginfo.Status, err error) {
	hidden := func(g ganginfo.Status) bool { return tenant != "" && g.Tenant != tenant }
	current, err = readCore(ctx, l, func(v coordinator.View) []ganginfo.Status { return v.Group(id) })
	if err != nil {
		return nil, nil, err
	}
	current = slices.DeleteFunc(current, hidden)
	if len(current) > 0 {
		archived, err = l.readArchive(ctx, missingElements(id, current[0], current))
		return current, archived, err
	}
	archived, err = l.readArchive(ctx, []gang.ID{id})
	archived = slices.DeleteFunc(archived, hidden)
	if len(archived) > 0 && archived[0].ID != id {
		archived, err = l.readArchive(ctx, missingElements(id, archived[0], nil))
	}
	return nil, archived, err
}

// missingElements lists the elements of array id that are not in present. sample is the status of any of the array's
// elements, or the status that Archive.Find returns for the array itself.
func missingElements(id gang.ID, sample ganginfo.Status, present []ganginfo.Status) (missing []gang.ID) {
	if sample.ID == id || sample.Spec == nil {
		return nil
	}
	has := make(map[gang.ID]bool)
	for _, g := range present {
		has[g.ID] = true
	}
	for _, index := range sample.Spec.Indexes() {
		if !has[id.Element(index)] {
			missing = append(missing, id.Element(index))
		}
	}
	return missing
}

// readArchive returns the records that exist among ids.
func (l *Loop) readArchive(ctx context.Context, ids []gang.ID) ([]ganginfo.Status, error) {
	found := make([]ganginfo.Status, len(ids))
	reads, ctx := errgroup.WithContext(ctx)
	reads.SetLimit(parallelArchiveReads)
	for i, id := range ids {
		reads.Go(func() (err error) {
			found[i], err = l.cfg.Archive.Find(ctx, id)
			if errors.Is(err, gang.ErrNotFound) {
				return nil
			}
			return err
		})
	}
	if err := reads.Wait(); err != nil {
		return nil, fmt.Errorf("%w: the archive is unavailable: %w", gang.ErrNotNow, err)
	}
	return slices.DeleteFunc(found, func(g ganginfo.Status) bool { return g.ID == "" }), nil
}

// findDependencies adds the existing gangs that a submission names to its request.
func (l *Loop) findDependencies(ctx context.Context, in *msg.SubmitRequest) error {
	if err := l.findResumeSources(ctx, in); err != nil {
		return err
	}
	seen := make(map[string]bool)
	in.Archived = make(map[gang.ID]ganginfo.Status)
	for _, s := range in.Specs {
		for _, d := range s.After {
			if seen[d.Target()] || gang.Pipeline(in.Specs).Find(d.Target()) >= 0 {
				continue
			}
			seen[d.Target()] = true
			current, archived, err := l.findGroup(ctx, gang.ID(d.Target()), s.Tenant)
			if err != nil || len(current)+len(archived) == 0 {
				return err // the core refuses an unknown dependency
			}
			for _, g := range current {
				in.Unarchived = append(in.Unarchived, g.ID)
			}
			for _, g := range archived {
				in.Archived[g.ID] = g
			}
			if len(in.Archived) > gang.MaxSubmissionGangs {
				return gang.NameRefused(s.Name, gang.RefuseField(d.Attribute(), "the submission depends on more than %d archived gangs", gang.MaxSubmissionGangs))
			}
		}
	}
	return nil
}

// findResumeSources adds the gangs that a submission resumes from to its request.
func (l *Loop) findResumeSources(ctx context.Context, in *msg.SubmitRequest) error {
	in.ResumeSources = make(map[gang.ID]ganginfo.Status)
	for _, s := range in.Specs {
		if s.Checkpoint == nil || s.Checkpoint.ResumeFrom == "" {
			continue
		}
		id := s.Checkpoint.ResumeFrom
		if _, known := in.ResumeSources[id]; known {
			continue
		}
		source, err := l.Gang(ctx, id)
		if err != nil && !errors.Is(err, gang.ErrNotFound) { // the core refuses an unknown gang
			return err
		}
		in.ResumeSources[id] = source
	}
	return nil
}

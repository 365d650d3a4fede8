package archive

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/video"
)

// videoBudget is the maximum number of index entries that one list of videos examines. It is large to avoid an empty
// page, which OpenAI's SDKs take for the end of the list.
const videoBudget = 100_000

func (v *Videos) videoKeys(r *video.Record) []string {
	return v.collection().indexKeys(entry{seq: r.Seq, accepted: r.Accepted, state: string(r.Status()), id: string(r.ID)}, r.Tenant, "")
}

// storedKeys returns the keys of an archived video's index entries, or nil if the ID has no readable video.
func (v *Videos) storedKeys(ctx context.Context, id string) ([]string, error) {
	if _, err := video.ParseID(id); err != nil {
		return nil, nil
	}
	var r video.Record
	switch err := v.collection().read(ctx, id, &r); {
	case isUnreadable(err):
		return nil, nil
	case err != nil:
		return nil, err
	}
	return v.videoKeys(&r), nil
}

func (v *Videos) indexStored(ctx context.Context, id string) error {
	keys, err := v.storedKeys(ctx, id)
	if err != nil {
		return err
	}
	return v.Store.Mark(ctx, keys...)
}

// Indexer returns the indexer of the videos for a new term.
func (v *Videos) Indexer() *Indexer {
	return &Indexer{collection: v.collection(), progressKey: v.collection().progressKey(), journal: new(v.deletions()), index: v.indexStored}
}

// List returns a page of the archived videos that match want and follow want.AfterSeq. Unless
// until is 0, it ends before that Seq.
func (v *Videos) List(ctx context.Context, want video.ListOptions, until uint64) (page video.ArchivePage, err error) {
	q := query[video.Record]{
		collection: v.collection(), scopes: []string{v.collection().tenantScope(want.Tenant)},
		after: want.AfterSeq, until: until, oldestFirst: want.Oldest, limit: want.Limit, budget: videoBudget,
		accepts: func(e *entry) bool { return want.Status == "" || e.state == string(want.Status) },
		row: func(ctx context.Context, entries []entry) (r video.Record, matches bool, err error) {
			err = v.collection().read(ctx, entries[0].id, &r)
			// Compare the Seq, because a deleted video's ID can be used again.
			return r, err == nil && r.Seq == entries[0].seq && (want.Tenant == "" || r.Tenant == want.Tenant), err
		},
	}
	var last *entry
	page.Indexing, err = v.indexed.lacksEntries(ctx, v.collection())
	if err == nil {
		page.Videos, last, err = q.run(ctx)
	}
	if err != nil {
		return video.ArchivePage{}, fmt.Errorf("list archived videos: %w", err)
	}
	if last != nil {
		page.Last = video.ID(last.id)
		page.LastSeq = last.seq
	}
	return page, nil
}

func (v *Videos) deletions() journal { return journal{v.Store, "index/deleted/"} }

// MarkDeleted records, for at least a day, that an archived video was deleted.
func (v *Videos) MarkDeleted(ctx context.Context, r *video.Record) error {
	return v.Store.Mark(ctx, v.deletions().key(time.Now(), string(r.ID), fmt.Sprintf("%x.%s", r.Seq, digest(r.Tenant))))
}

// DeletedSeq returns the Seq of a video that MarkDeleted has recorded. The error wraps video.ErrNotFound if there is
// none, or if tenant is set and does not own the video.
func (v *Videos) DeletedSeq(ctx context.Context, id video.ID, tenant string) (uint64, error) {
	values, err := v.deletions().find(ctx, time.Now(), string(id))
	if err != nil {
		return 0, fmt.Errorf("look up deleted video %s: %w", id, err)
	}
	for _, value := range values {
		if seq, owner, _ := strings.Cut(value, "."); tenant == "" || owner == digest(tenant) {
			return strconv.ParseUint(seq, 16, 64)
		}
	}
	return 0, fmt.Errorf("look up video %s: %w", id, video.ErrNotFound)
}

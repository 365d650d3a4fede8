package delivery

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/checkpoint"
)

const parallelReads = 16

// nodeLost is the gang.Attempt.Failure of an attempt that lost a node. The attempt's first listed member was on that
// node, and may not have delivered its files.
const nodeLost = "node_lost"

// Reader finds the files of gangs.
type Reader struct{ Store *blob.Store }

// List returns the files of one attempt or, if attempt is 0, the gang's whole output.
func (r Reader) List(ctx context.Context, g *gang.Record, attempt int) (ganginfo.OutputListing, error) {
	all, err := r.find(ctx, g)
	if err != nil {
		return ganginfo.OutputListing{}, err
	}
	include := func(n int) bool { return n == attempt || attempt == 0 && g.InOutput(n) }
	return all.listing(g, include), nil
}

// ListPartial returns the files of an attempt that did not succeed. If attempt is 0, it picks the newest such attempt
// that has files.
func (r Reader) ListPartial(ctx context.Context, g *gang.Record, attempt int) (ganginfo.OutputListing, error) {
	all, err := r.find(ctx, g)
	if err != nil {
		return ganginfo.OutputListing{}, err
	}
	maps.DeleteFunc(all, func(ref Ref, _ Manifest) bool { return g.SucceededIn(ref.Attempt) })
	if attempts := all.attempts(); attempt == 0 && len(attempts) > 0 {
		attempt = attempts[0]
	}
	return all.listing(g, func(n int) bool { return n == attempt }), nil
}

// deliveries holds the manifests of one gang.
type deliveries map[Ref]Manifest

// find returns all deliveries of a gang. It lists the store, because the gang's record lacks the deliveries of
// keepers that were killed or disconnected. From the record it adds the results that keepers stored directly, and the
// uploads that have not started yet.
func (r Reader) find(ctx context.Context, g *gang.Record) (deliveries, error) {
	manifestKeys, linkKeys, err := r.listKeys(ctx, g.ID)
	if err != nil {
		return nil, err
	}
	all, err := r.readManifests(ctx, manifestKeys)
	if err != nil {
		return nil, err
	}
	links, err := r.readManifests(ctx, linkKeys)
	if err != nil {
		return nil, err
	}
	addUnlessListed := func(attempt, member int, m Manifest) {
		ref := Ref{g.ID, attempt, member}
		if _, listed := all[ref]; !listed {
			m.OmittedLinks = links[ref].OmittedLinks
			m.Incomplete = m.Incomplete || links[ref].Incomplete // a damaged list could hide a link
			all[ref] = m
		}
	}
	for _, o := range g.Outputs {
		addUnlessListed(g.Attempt, o.Member, Manifest{Parts: []gang.OutputPart{o.Part(g.ID)}, Warning: o.Warning, Incomplete: o.Incomplete})
	}
	for _, p := range slices.Backward(g.Partial) { // go backward, because if a member has two entries, the later one has the key
		m := Manifest{Parts: []gang.OutputPart{p.OutputPart}, Warning: p.Warning}
		if p.Key == "" {
			m = Manifest{Deadline: p.Ended + progressTimeout.Milliseconds()}
		}
		addUnlessListed(p.Attempt, p.Member, m)
	}
	for _, a := range g.Attempts {
		if a.Failure == nodeLost && a.Started != 0 && len(a.Members) > 0 && g.MoreOutput {
			addUnlessListed(a.N, a.Members[0].Member, Manifest{Warning: "its node was lost, with any files that it wrote outside checkpoints"})
		}
	}
	if g.SucceededIn(1) {
		return all, nil
	}
	return all, r.addFinalParts(ctx, g, all)
}

// listKeys returns the keys of a gang's manifests, and of its lists of omitted links.
func (r Reader) listKeys(ctx context.Context, id gang.ID) (manifests, links map[Ref]string, err error) {
	manifests = make(map[Ref]string)
	links = make(map[Ref]string)
	err = r.Store.Walk(ctx, manifestPrefix(id), func(o blob.Object) error {
		if ref, found := parseName(id, o.Key, linksName); found {
			links[ref] = o.Key
		}
		ref, found := parseName(id, o.Key, manifestName)
		if found && (manifests[ref] == "" || !strings.HasSuffix(o.Key, progressSuffix)) {
			manifests[ref] = o.Key
		}
		return nil
	})
	return manifests, links, err
}

// parseName returns the delivery that a key belongs to, if the key's last part starts with a name in the format.
func parseName(id gang.ID, key, format string) (Ref, bool) {
	ref := Ref{Gang: id}
	_, err := fmt.Sscanf(path.Base(key), format, &ref.Attempt, &ref.Member)
	return ref, err == nil
}

func (r Reader) readManifests(ctx context.Context, keys map[Ref]string) (deliveries, error) {
	refs := slices.Collect(maps.Keys(keys))
	manifests := make([]Manifest, len(refs))
	reads, ctx := errgroup.WithContext(ctx)
	reads.SetLimit(parallelReads)
	for i, ref := range refs {
		reads.Go(func() (err error) {
			manifests[i], err = readManifest(ctx, r.Store, keys[ref])
			return err
		})
	}
	if err := reads.Wait(); err != nil {
		return nil, err
	}
	all := make(deliveries)
	for i, ref := range refs {
		all[ref] = manifests[i]
	}
	return all, nil
}

// addFinalParts adds the checkpoint directories of members that succeeded in an attempt that did not.
func (r Reader) addFinalParts(ctx context.Context, g *gang.Record, all deliveries) error {
	parts, err := checkpoint.UncommittedFinalParts(ctx, r.Store, g.ID)
	for _, part := range parts {
		ref := Ref{g.ID, part.Attempt, part.Member}
		m := all[ref]
		m.Parts = append(m.Parts, part)
		all[ref] = m
	}
	return err
}

// sorted returns the deliveries with the newest attempt first, and then by member.
func (all deliveries) sorted() []Ref {
	return slices.SortedFunc(maps.Keys(all), func(a, b Ref) int {
		return cmp.Or(cmp.Compare(b.Attempt, a.Attempt), cmp.Compare(a.Member, b.Member))
	})
}

// attempts returns the attempts that have files or should have them, newest first.
func (all deliveries) attempts() []int {
	var attempts []int
	for _, ref := range all.sorted() {
		if m := all[ref]; len(m.Parts) > 0 || m.Deadline != 0 || m.Warning != "" {
			attempts = append(attempts, ref.Attempt)
		}
	}
	return slices.Compact(attempts)
}

func (all deliveries) listing(g *gang.Record, include func(attempt int) bool) ganginfo.OutputListing {
	out := ganginfo.OutputListing{Attempts: all.attempts()}
	included := slices.DeleteFunc(all.attempts(), func(n int) bool { return !include(n) })
	if len(included) == 0 {
		return out
	}
	out.Attempt = included[0]
	if g.State == gang.Succeeded && include(g.Attempt) {
		out.Attempt = g.Attempt
	}
	for _, ref := range all.sorted() {
		if !include(ref.Attempt) {
			continue
		}
		m := all[ref]
		for _, part := range m.Parts {
			out.Parts = append(out.Parts, placePart(part, ref, out.Attempt, g))
		}
		out.OmittedLinks = append(out.OmittedLinks, m.OmittedLinks...)
		checkpointFolder := placePart(gang.OutputPart{Checkpoint: true}, ref, out.Attempt, g).Folder
		for _, name := range m.OmittedCheckpointLinks {
			out.OmittedLinks = append(out.OmittedLinks, path.Join(checkpointFolder, name))
		}
		if m.Deadline > gang.Millis(time.Now()) {
			out.UploadingUntil = max(out.UploadingUntil, m.Deadline)
		} else if m.Deadline != 0 {
			m.Warning = "files are missing, because its node has not finished uploading them; it may be down, busy or cut off from the blob store"
			m.Incomplete = !succeededAfterRestart(g, ref.Attempt)
		}
		out.Incomplete = out.Incomplete || m.Incomplete
		if m.Warning != "" {
			out.Warnings = append(out.Warnings, describeMember(ref, out.Attempt)+": "+m.Warning)
		}
	}
	return out
}

// succeededAfterRestart reports whether a gang succeeded after it restarted without a checkpoint, at some point after
// the given attempt. Its output should then need nothing from that attempt.
func succeededAfterRestart(g *gang.Record, attempt int) bool {
	startedOver := func(a gang.Attempt) bool { return a.N >= attempt && a.N < g.Attempt && a.SavedStep == 0 }
	return g.State == gang.Succeeded && slices.ContainsFunc(g.Attempts, startedOver)
}

// placePart sets the folder and suffix under which a part appears in the merged output. newest is the output's newest attempt.
func placePart(part gang.OutputPart, ref Ref, newest int, g *gang.Record) gang.OutputPart {
	part.Attempt = ref.Attempt
	part.Member = ref.Member
	part.Suffix = gang.MemberSuffix(ref.Member)
	part.Folder = ""
	earlier := fmt.Sprintf(".attempt-%d", ref.Attempt)
	switch {
	case part.Checkpoint && ref.Attempt < newest:
		part.Folder = gang.CheckpointFolder + earlier
	case part.Checkpoint && g.SucceededIn(ref.Attempt):
		part.Folder = gang.CheckpointFolder
	case ref.Attempt < newest && ref.Member == 0:
		part.Suffix = earlier
	case ref.Attempt < newest:
		part.Suffix = earlier + part.Suffix
	}
	return part
}

func describeMember(ref Ref, newest int) string {
	if ref.Attempt < newest {
		return fmt.Sprintf("member %d in attempt %d", ref.Member, ref.Attempt)
	}
	return fmt.Sprintf("member %d", ref.Member)
}

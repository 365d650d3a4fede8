package leader

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// keyLookupTimeout limits how long a blob store outage delays a submission.
const keyLookupTimeout = 2 * time.Second

var errLeftConsul = errors.New("the submission is no longer in Consul")

// Replay returns the gangs that an earlier submission with the same idempotency key created, or
// nil if there was none. It reads Consul before the archive, so it cannot miss a gang that moves
// meanwhile. If the archive is needed and unavailable, the error wraps gang.ErrNotNow.
func (l *Loop) Replay(ctx context.Context, specs []gang.Spec) ([]ganginfo.Status, error) {
	submission := specs[0].Submission
	live, err := readCore(ctx, l, func(v coordinator.View) []ganginfo.Status { return v.Submitted(submission.Key) })
	if err != nil {
		return nil, err
	}
	if len(live) == gang.CountGangs(specs) { // ask the core, which replies only once the gangs are durable
		gangs, err := l.request(ctx, func(reply int) msg.Input {
			return msg.SubmitRequest{Specs: specs, Reply: reply, Rejected: errLeftConsul}
		})
		if !errors.Is(err, errLeftConsul) && !errors.Is(err, gang.ErrTerminal) {
			return gangs, err
		}
	}
	if len(live) > 0 && live[0].Spec.Submission.Digest != submission.Digest {
		return nil, gang.ErrKeyReused
	}
	ids, err := l.archivedWithKey(ctx, submission.Key)
	switch {
	case err != nil && len(live) == 0:
		return nil, fmt.Errorf("the idempotency key cannot be checked while the blob store is unavailable: %w: %w", err, gang.ErrNotNow)
	case err != nil:
		return nil, fmt.Errorf("%w: the archive is unavailable: %w", gang.ErrNotNow, err)
	case len(ids)+len(live) == 0:
		return nil, nil
	}
	gangs, err := l.latestSubmission(ctx, live, ids)
	switch {
	case err != nil:
		return nil, err
	case len(gangs) > 0 && gangs[0].Spec.Submission.Digest != submission.Digest:
		return nil, gang.ErrKeyReused
	case len(gangs) != gang.CountGangs(specs):
		return nil, fmt.Errorf("the submission was already accepted, and some of its gangs are no longer on record: %w", gang.ErrTerminal)
	}
	return gangs, nil
}

func (l *Loop) archivedWithKey(ctx context.Context, key string) ([]gang.ID, error) {
	ctx, cancel := context.WithTimeout(ctx, keyLookupTimeout)
	defer cancel()
	return l.cfg.Archive.Submitted(ctx, key)
}

// latestSubmission returns the gangs of the latest submission among the live gangs and the archived ids, in order of
// acceptance. There may be several submissions with one key, because earlier releases of gangd allowed a key to be
// reused once its gangs had left Consul.
func (l *Loop) latestSubmission(ctx context.Context, live []ganginfo.Status, ids []gang.ID) ([]ganginfo.Status, error) {
	archived, err := l.readArchive(ctx, ids)
	gangs := slices.DeleteFunc(slices.Concat(live, archived), func(g ganginfo.Status) bool { return g.Spec == nil || g.Spec.Submission == nil })
	if err != nil || len(gangs) == 0 {
		return nil, err
	}
	bySeq := func(a, b ganginfo.Status) int { return cmp.Compare(a.Seq, b.Seq) }
	nonce := slices.MaxFunc(gangs, bySeq).Spec.Submission.Nonce
	gangs = slices.DeleteFunc(gangs, func(g ganginfo.Status) bool { return g.Spec.Submission.Nonce != nonce })
	var missing []gang.ID
	seen := make(map[gang.ID]bool)
	for _, g := range gangs {
		if g.Array != nil && !seen[g.Array.ID] {
			missing = append(missing, missingElements(g.Array.ID, g, gangs)...)
			seen[g.Array.ID] = true
		}
	}
	elements, err := l.readArchive(ctx, missing)
	gangs = append(gangs, elements...)
	slices.SortStableFunc(gangs, bySeq)
	return slices.CompactFunc(gangs, func(a, b ganginfo.Status) bool { return a.ID == b.ID }), err
}

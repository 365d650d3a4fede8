package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/scheduler"
)

// Restore loads the stored quarantines.
func (j *Judge) Restore(records []*gang.Quarantine) {
	for _, q := range records {
		j.quarantines.Load(q.UUID, *q)
	}
}

// millisAfter returns the end of a period that begins now, in Unix milliseconds.
func (j *Judge) millisAfter(period time.Duration) int64 { return gang.Millis(j.step.Now().Add(period)) }

// Quarantine takes GPUs out of service for a definite cause: an operator's request, or processes that cannot be
// killed. Such a quarantine has no expiry, and the breaker does not apply. A GPU that is already quarantined keeps
// its first cause, unless an operator overrides an inferred one.
func (j *Judge) Quarantine(uuids []string, cause gang.Quarantine) {
	for _, uuid := range uuids {
		old, exists := j.quarantines.Get(uuid)
		if exists && !(old.Inferred() && cause.Manual) {
			continue
		}
		q := j.newQuarantine(uuid, cause)
		j.quarantines.Put(uuid, q)
		j.step.Log("GPU quarantined", "gpu", uuid, "gang", q.Gang, "manual", q.Manual, "why", q.Why)
	}
	j.nodes.Refresh(uuids)
}

// newQuarantine returns a quarantine record for a GPU, starting now.
func (j *Judge) newQuarantine(uuid string, cause gang.Quarantine) gang.Quarantine {
	cause.Version = gang.SchemaVersion
	cause.UUID = uuid
	cause.Since = gang.Millis(j.step.Now())
	cause.Why = step.Clip(cause.Why)
	return cause
}

// Release ends the quarantines that match. Their GPUs may then need a required check.
func (j *Judge) Release(match func(gang.Quarantine) bool) {
	var released []string
	for uuid, q := range j.quarantines.All() {
		if match(q) {
			j.quarantines.Delete(uuid)
			j.gate.afterQuarantine(q, j.step.Now())
			released = append(released, uuid)
		}
	}
	j.nodes.Refresh(released)
}

// DeleteReplaced deletes the quarantines of GPUs that no node has any longer, if they started before the given time.
func (j *Judge) DeleteReplaced(before time.Time) {
	j.quarantines.DeleteFunc(func(q gang.Quarantine) bool {
		return q.Since < gang.Millis(before) && len(j.nodes.NodesWithGPU(q.UUID)) == 0
	})
}

// Quarantined returns why a GPU is quarantined, and whether it is.
func (j *Judge) Quarantined(uuid string) (string, bool) {
	q, ok := j.quarantines.Get(uuid)
	return q.Why, ok
}

// ExplainWait adds the quarantines to the wait reason of a gang that cannot start until GPUs recover.
func (j *Judge) ExplainWait(wait *ganginfo.WaitReason) {
	shortage, needsRecovery := strings.CutSuffix(wait.Detail, scheduler.AwaitsRecovery) // insert before this suffix, which must stay last
	if count := j.quarantines.Len(); count > 0 && (needsRecovery || wait.Code == client.WaitFragmented) {
		wait.Detail = fmt.Sprintf("%s; `gangd quarantine` withholds %d of the cluster's GPUs%s", shortage, count, wait.Detail[len(shortage):])
	}
}

// Find looks up a quarantine by UUID or unique UUID prefix. The error is
// gang.ErrNoQuarantine, or a gang.RefusedError for an ambiguous prefix.
func (j *Judge) Find(prefix string) (gang.Quarantine, error) {
	if q, ok := j.quarantines.Get(prefix); ok {
		return q, nil
	}
	var found []gang.Quarantine
	for uuid, q := range j.quarantines.All() {
		if prefix != "" && strings.HasPrefix(uuid, prefix) {
			found = append(found, q)
		}
	}
	switch len(found) {
	case 0:
		return gang.Quarantine{}, gang.ErrNoQuarantine
	case 1:
		return found[0], nil
	}
	return gang.Quarantine{}, gang.RefuseField("gpu", "prefix %q matches %d quarantined GPUs", prefix, len(found))
}

// Quarantines returns all quarantines, newest first.
func (j *Judge) Quarantines() []gang.Quarantine {
	var out []gang.Quarantine
	for _, q := range j.quarantines.All() {
		out = append(out, q)
	}
	slices.SortStableFunc(out, func(a, b gang.Quarantine) int { return cmp.Compare(b.Since, a.Since) })
	return out
}

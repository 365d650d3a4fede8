package gangs

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// New returns a candidate, which is a gang that is not accepted yet. SetMemberShape, AssignUser, InheritCheckpoints and
// Expand complete it in memory, and Queue.Add stores it.
func New(spec gang.Spec, seq uint64, now time.Time) *Gang {
	spec.Version = gang.SchemaVersion
	spec.Model = cmp.Or(spec.Model, spec.Template) // without a model, the template's name stands for it
	id := gang.NewID(spec.Name, gang.Unique(seq))
	if spec.Video != "" {
		id = spec.GangOfVideo()
	}
	g := &Gang{spec: &spec, storage: storageNew, rec: gang.Record{
		Version: gang.SchemaVersion, ID: id, State: gang.Queued, Seq: seq, Order: spec.QueueOrder,
		Tenant: spec.Tenant, Tier: spec.Tier, Template: spec.Template,
		GPUs: spec.GPUs, Accepted: gang.Millis(now),
	}}
	g.rec.AvoidSuspect(spec.Suspect, now)
	return g
}

// ResumeSource returns the gang that g's resume_from names, or nil. An archived gang is taken from lookedUp, which
// holds the gangs that were looked up for the submission.
func (t *Table) ResumeSource(g *Gang, lookedUp map[gang.ID]ganginfo.Status) *Gang {
	if source := t.Get(g.ResumeFrom()); source != nil {
		return source
	}
	if s := lookedUp[g.ResumeFrom()]; s.State.Terminal() && s.Spec != nil {
		return &Gang{rec: s.Record, spec: s.Spec}
	}
	return nil
}

// InheritCheckpoints gives a new gang the checkpoints of its ResumeSource.
func (t *Table) InheritCheckpoints(g, source *Gang) error {
	id := g.ResumeFrom()
	if id == "" {
		return nil
	}
	// Another tenant's gang gets the same error as a gang that does not exist.
	owned := source != nil && source.rec.Tenant == g.rec.Tenant
	switch {
	case owned && !source.rec.State.Terminal():
		return gang.RefuseField("resume_from", "gang %s is still %s; wait until it has ended", id, source.rec.State)
	case owned && source.rec.CheckNewestKnown() != nil:
		return source.rec.CheckNewestKnown()
	case owned && len(source.rec.Checkpoints()) == 0 && len(source.rec.PartialAttempts()) > 0:
		return gang.RefuseField("resume_from", "gang %s has no checkpoint; %s", id, gang.UnsavedHint)
	case !owned || len(source.rec.Checkpoints()) == 0 || source.rec.CheckpointsExpired(t.step.Now()):
		return gang.RefuseField("resume_from", "tenant %q has no retained checkpoint of gang %s", g.rec.Tenant, id)
	}
	g.rec.Inherit(&source.rec)
	if warning := source.rec.OutputWarning; warning != "" { // the warning may also apply to the checkpoint
		g.rec.OutputWarning = step.Elide(fmt.Sprintf("resumed from gang %s, where: %s", id, warning), maxOutputWarning)
	}
	g.resumeFromNewest()
	return nil
}

// SetMemberShape sets the GPUs, CPU and memory of each member of a gang that is being accepted.
func (t *Table) SetMemberShape(g *Gang, perNode int, need gang.Need) {
	if t.requireCandidate(g) {
		g.rec.PerNode = perNode
		g.spec.GPUsPerNode = perNode
		g.spec.MemberNeed = need
	}
}

// AssignUser sets the Unix user and subordinate IDs of a gang that is being accepted.
func (t *Table) AssignUser(g *Gang, user gang.UnixUser, subordinateIDs uint32) {
	if t.requireCandidate(g) {
		g.spec.RunAs = user
		g.spec.SubordinateIDs = subordinateIDs
	}
}

// requireCandidate reports whether a gang is not stored yet. If it is stored, it also logs an internal error. It
// guards the changes that only a gang's first write stores.
func (t *Table) requireCandidate(g *Gang) bool {
	if g.storage != storageNew {
		t.step.ReportInternalError("change gang %s: it is already accepted", g.rec.ID)
	}
	return g.storage == storageNew
}

// MaxSpecs limits the gangs of one submission, so that their records and specifications fit in one transaction.
const MaxSpecs = gang.MaxBatch / 2

// CheckCount refuses a submission that is empty or exceeds MaxSpecs.
func CheckCount(specs []gang.Spec) error {
	if len(specs) == 0 || len(specs) > MaxSpecs {
		return gang.Refuse("a submission must contain 1 to %d gangs, got %d", MaxSpecs, len(specs))
	}
	return nil
}

// CheckSize refuses gangs whose records do not fit one transaction, and invalid or oversized pipelines.
// Stored JSON can be larger than the request, because '<', '>' and '&' are escaped.
func CheckSize(specs []gang.Spec) error {
	totalBytes := 0
	for _, s := range specs {
		g := New(s, math.MaxUint64, time.UnixMilli(0))
		g.rec.Accepted = math.MaxInt64
		// Assume the largest possible number of GPUs per node.
		g.rec.PerNode = s.GPUs
		g.spec.GPUsPerNode = s.GPUs
		gangBytes := 0
		if s.InPipeline() {
			gangBytes = elementBytes + referenceBytes*len(s.After)
		}
		for _, change := range (*storedGang)(g).creationChanges() {
			gangBytes += len(change.Key) + len(change.Value)
		}
		if gangBytes > gang.MaxBatchBytes {
			return gang.NameRefused(s.Name, gang.RefuseField("params", "the stored gang is %d bytes, over the transaction limit of %d; upload large inputs with files",
				gangBytes, gang.MaxBatchBytes))
		}
		totalBytes += gangBytes * s.Count()
	}
	if slices.ContainsFunc(specs, gang.Spec.InPipeline) {
		return checkPipeline(specs, totalBytes)
	}
	if totalBytes > gang.MaxBatchBytes {
		return gang.Refuse("the stored gangs total %d bytes, over the transaction limit of %d; submit fewer at a time, or upload large inputs with files",
			totalBytes, gang.MaxBatchBytes)
	}
	return nil
}

const (
	// maxPipelineBytes limits the stored size of a pipeline, and thus how long one submission occupies the writer.
	maxPipelineBytes = 8 << 20
	// elementBytes is the most bytes that Expand adds to a stored gang, and referenceBytes the most that it adds to a
	// dependency.
	elementBytes, referenceBytes = 256, 24
)

func checkPipeline(specs []gang.Spec, bytes int) error {
	if i, err := gang.Pipeline(specs).Check(); err != nil {
		return gang.NameRefused(specs[i].Name, gang.Refuse("%v", err))
	}
	if bytes > maxPipelineBytes {
		return gang.Refuse("the %d stored gangs total %d bytes, over the limit of %d; submit smaller arrays, or move large params to files",
			gang.CountGangs(specs), bytes, maxPipelineBytes)
	}
	return nil
}

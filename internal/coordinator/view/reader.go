package view

import (
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// Reader serves queries between two steps, on the goroutine that runs the steps.
type Reader struct{ src Sources }

// New returns a reader of the sources.
func New(src Sources) *Reader { return &Reader{src} }

// Now returns the time of the last step.
func (v *Reader) Now() time.Time { return v.src.Step.Now() }

// Deciding reports whether a new leader has finished reconciling.
func (v *Reader) Deciding() bool { return v.src.Step.Deciding() }

// Gang returns a gang with its specification, or nil if it is unknown.
func (v *Reader) Gang(id gang.ID) *ganginfo.Status {
	if g := v.src.Gangs.Get(id); g != nil {
		return new(v.Describe(g, true, v.src.Engine.Explainer(v.Now())))
	}
	return nil
}

// Statuses returns the known gangs among ids. Only those that have ended have their specification and attempts.
func (v *Reader) Statuses(ids []gang.ID) []ganginfo.Status {
	var out []ganginfo.Status
	explainer := v.src.Engine.Explainer(v.Now())
	for _, id := range ids {
		if g := v.src.Gangs.Get(id); g != nil {
			out = append(out, v.Describe(g, g.State().Terminal(), explainer))
		}
	}
	return out
}

// Group returns the gang with this ID, or the unarchived elements of the array with this ID, sorted by index.
func (v *Reader) Group(id gang.ID) []ganginfo.Status {
	var out []ganginfo.Status
	explainer := v.src.Engine.Explainer(v.Now())
	for _, g := range v.src.Gangs.Elements(id) {
		s := v.Describe(g, false, explainer)
		s.Spec = g.Spec().WithoutSecrets()
		out = append(out, s)
	}
	return out
}

// Submitted returns the gangs in Consul with a gang.Submission.Key, in order of acceptance.
func (v *Reader) Submitted(key string) []ganginfo.Status {
	var out []ganginfo.Status
	explainer := v.src.Engine.Explainer(v.Now())
	for _, g := range v.src.Gangs.WithKey(key) {
		out = append(out, v.Describe(g, true, explainer))
	}
	return out
}

// Owners returns the tenant of each known gang among ids.
func (v *Reader) Owners(ids map[gang.ID]bool) map[gang.ID]string {
	out := make(map[gang.ID]string, len(ids))
	for id := range ids {
		if g := v.src.Gangs.Get(id); g != nil {
			out[id] = g.Tenant()
		}
	}
	return out
}

// GangsByState counts the gangs that are not archived.
func (v *Reader) GangsByState() map[gang.State]int {
	out := make(map[gang.State]int)
	for _, g := range v.src.Gangs.All() {
		out[g.State()]++
	}
	return out
}

// LaneCount returns the number of lanes that have a record.
func (v *Reader) LaneCount() int { return v.src.Lanes.Count() }

// Cluster returns the engine's model of the nodes. Callers must not modify it.
func (v *Reader) Cluster() *cluster.Cluster { return v.src.Engine.Cluster() }

// Rules returns the current scheduling policy. Callers must not modify it.
func (v *Reader) Rules() scheduler.Config { return *v.src.Rules }

// Finished returns the records and specifications of the finished gangs that are in Consul.
func (v *Reader) Finished() []ganginfo.Status {
	out := make([]ganginfo.Status, 0, len(v.src.Gangs.All())-v.src.Gangs.LiveTotal())
	for _, g := range v.src.Gangs.All() {
		if g.State().Terminal() {
			out = append(out, ganginfo.Status{Record: g.Record(), Spec: g.Spec().WithoutSecrets()})
		}
	}
	return out
}

// Unfinished returns the records and specifications of the gangs that have not ended.
func (v *Reader) Unfinished() []ganginfo.Status {
	out := make([]ganginfo.Status, 0, v.src.Gangs.LiveTotal())
	for _, g := range v.src.Gangs.All() {
		if !g.State().Terminal() {
			out = append(out, ganginfo.Status{Record: g.Record(), Spec: g.Spec().WithoutSecrets()})
		}
	}
	return out
}

// Records yields each gang's record, as it is in memory, and its specification, which is nil if it was lost.
func (v *Reader) Records(yield func(gang.Record, *gang.Spec) bool) {
	for _, g := range v.src.Gangs.All() {
		spec := g.Spec()
		if g.SpecLost() {
			spec = nil
		}
		if !yield(g.Record(), spec) {
			return
		}
	}
}

// LaneRecords returns the lanes' records as they are in memory.
func (v *Reader) LaneRecords() (out []gang.Lane) {
	for _, l := range v.src.Lanes.All() {
		out = append(out, l.Record())
	}
	return out
}

// References returns the objects in the blob store that the gangs in Consul still need.
func (v *Reader) References() ganginfo.References {
	refs := ganginfo.References{Gangs: make(map[gang.ID]bool), Started: make(map[gang.ID]bool), Uploads: make(map[string]bool)}
	for _, g := range v.src.Gangs.All() {
		refs.Gangs[g.ID()] = true
		if g.Attempt() > 0 && !g.State().Terminal() {
			refs.Started[g.ID()] = true
		}
		for _, key := range g.Spec().UploadKeys() {
			refs.Uploads[key] = true
		}
	}
	return refs
}

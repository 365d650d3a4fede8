package gangs

import (
	"fmt"
	"slices"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// Expansion turns the checked specifications of one submission into gangs.
type Expansion struct {
	gangs *Index
	in    msg.SubmitRequest
	// blocks has one candidate gang for each specification, before arrays are expanded. An array's entry has the array's ID.
	blocks []*Gang

	// archived holds the request's archived gangs. Each is listed under its own ID, and under its array's ID.
	archived map[gang.ID][]*ganginfo.Status
	// tenants maps each existing dependency that has been checked to its tenant.
	tenants map[gang.ID]string
	// recalled holds the archived dependencies, which must be copied back to Consul.
	recalled map[gang.ID]*ganginfo.Status
}

// NewExpansion returns the expansion that Expand would apply, without changing the table.
func (t *Table) NewExpansion(in msg.SubmitRequest, blocks []*Gang) *Expansion {
	e := &Expansion{
		gangs: &t.Index, in: in, blocks: blocks,
		archived: make(map[gang.ID][]*ganginfo.Status), tenants: make(map[gang.ID]string), recalled: make(map[gang.ID]*ganginfo.Status),
	}
	for _, id := range step.SortedKeys(in.Archived) {
		s := in.Archived[id]
		if s.Spec == nil || !s.State.Terminal() || t.Get(id) != nil || t.IsDamaged(id) {
			continue
		}
		e.archived[id] = []*ganginfo.Status{&s}
		if s.Array != nil {
			e.archived[s.Array.ID] = append(e.archived[s.Array.ID], &s)
		}
	}
	return e
}

// Expand replaces arrays with their elements, and references with IDs. Nothing changes on an error.
func (t *Table) Expand(in msg.SubmitRequest, blocks []*Gang) ([]*Gang, error) {
	if !slices.ContainsFunc(in.Specs, gang.Spec.InPipeline) {
		return blocks, nil
	}
	e := t.NewExpansion(in, blocks)
	all, err := e.All()
	if err != nil {
		return nil, err
	}
	for _, id := range step.SortedKeys(e.recalled) {
		t.recall(e.recalled[id])
	}
	return all, nil
}

// recall copies an archived gang back to Consul, because a new gang depends on it.
func (t *Table) recall(s *ganginfo.Status) {
	g := &Gang{rec: s.Record, spec: new(*s.Spec), storage: storageNew}
	g.spec.Submission = nil // another submission may have reused its idempotency key
	t.insert(g)
	t.CountAsKept(g)
	t.step.EndBatch() // start a new transaction, so that it holds both the specification and the record
	t.edit(g)
}

// All returns the gangs of the submission.
func (e *Expansion) All() ([]*Gang, error) {
	var all []*Gang
	for _, block := range e.blocks {
		all = append(all, block.elements()...)
	}
	for _, g := range all {
		if err := e.resolveDependencies(g); err != nil {
			return nil, gang.NameRefused(g.spec.Name, err)
		}
	}
	return all, nil
}

// elements returns the gangs of an array, or else g itself.
func (g *Gang) elements() []*Gang {
	indexes, limit, err := gang.ParseArray(g.spec.Array)
	if err != nil {
		return []*Gang{g}
	}
	out := make([]*Gang, len(indexes))
	for i, index := range indexes {
		e := *g
		e.spec = new(*g.spec)
		e.spec.Params = g.spec.ParamsAt(index)
		e.rec.ID = g.rec.ID.Element(index)
		e.rec.Seq = g.rec.Seq + uint64(i)
		e.rec.Array = &gang.ArrayElement{ID: g.rec.ID, Index: index, Size: len(indexes), MaxParallel: limit}
		e.rec.Blocked = limit > 0 && i >= limit
		e.rec.Saved = slices.Clone(g.rec.Saved)
		e.resumeFromNewest()
		out[i] = &e
	}
	return out
}

// resolveDependencies replaces the references in a gang's dependencies with IDs, and blocks the gang if it has any.
func (e *Expansion) resolveDependencies(g *Gang) error {
	resolved := slices.Clone(g.spec.After)
	for i, d := range g.spec.After {
		id, err := e.resolve(g, d)
		if err != nil {
			return err
		}
		resolved[i].Gang = string(id)
		resolved[i].AnyOutcome = g.spec.AcceptsAnyOutcome(d)
		g.rec.Blocked = true
	}
	g.spec.After = resolved
	return nil
}

func (e *Expansion) resolve(g *Gang, d gang.Dependency) (gang.ID, error) {
	ownIndex := 0
	if g.rec.Array != nil {
		ownIndex = g.rec.Array.Index
	}
	if at := gang.Pipeline(e.in.Specs).Find(d.Target()); at >= 0 {
		if e.blocks[at].rec.Tenant != g.rec.Tenant {
			return "", gang.RefuseField(d.Attribute(), "%q belongs to another tenant", d.Target())
		}
		return d.Resolve(e.blocks[at].rec.ID, ownIndex), nil
	}
	id := d.Resolve(gang.ID(d.Target()), ownIndex)
	if _, checked := e.tenants[id]; !checked {
		e.tenants[id] = e.markForRecall(id)
	}
	if e.tenants[id] == g.rec.Tenant {
		return id, nil
	}
	if slices.ContainsFunc(e.in.Unarchived, func(id gang.ID) bool { return e.gangs.Get(id) == nil }) {
		return "", fmt.Errorf("a dependency has just moved to the archive: %w", gang.ErrNotNow)
	}
	// Another tenant's gang gets the same error as a gang that does not exist.
	return "", gang.RefuseField(d.Attribute(), "tenant %q has no gang or array %s, or it has expired", g.rec.Tenant, id)
}

// markForRecall marks the archived gangs of a dependency to be copied back to Consul. It returns the tenant of the
// dependency, or "" if any of its gangs is missing.
func (e *Expansion) markForRecall(id gang.ID) (tenant string) {
	group := e.gangs.group(id)
	if len(group.gangs) > 0 {
		tenant = group.gangs[0].rec.Tenant
	}
	for _, s := range e.archived[id] {
		if s.ID != id {
			group.size = s.Array.Size
		}
		tenant = s.Tenant
		e.recalled[s.ID] = s
	}
	if len(group.gangs)+len(e.archived[id]) != group.size {
		return ""
	}
	return tenant
}

// Archived returns the usable archived dependencies, keyed by gang ID and by array ID. The map must not be modified.
func (e *Expansion) Archived() map[gang.ID][]*ganginfo.Status { return e.archived }

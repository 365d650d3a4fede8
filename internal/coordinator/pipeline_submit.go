package coordinator

import (
	"fmt"
	"slices"

	"github.com/gangd/gangd/internal/gang"
)

// expansion turns the checked specifications of one submission into gangs.
type expansion struct {
	*env
	gangs *gangTable
	in    SubmitRequest
	// blocks has an entry for each specification. That of an array has the array's ID.
	blocks []*entry

	// archived holds the request's archived gangs under their own IDs and their arrays'.
	archived map[gang.ID][]*gang.Status
	// owners holds the tenants of the existing dependencies that have been checked.
	owners map[gang.ID]string
	// recalled holds the archived dependencies, which must return to Consul.
	recalled map[gang.ID]*gang.Status
}

// expand replaces arrays with their elements, and references with IDs. Nothing changes on an error.
func (c *Core) expand(in SubmitRequest, blocks []*entry) ([]*entry, error) {
	if !slices.ContainsFunc(in.Specs, gang.Spec.InPipeline) {
		return blocks, nil
	}
	x := c.newExpansion(in, blocks)
	all, err := x.all()
	if err != nil {
		return nil, err
	}
	for _, id := range sortedIDs(x.recalled) {
		c.retention.recall(x.recalled[id])
	}
	return all, nil
}

func (c *Core) newExpansion(in SubmitRequest, blocks []*entry) *expansion {
	x := &expansion{
		env: c.env, gangs: c.gangs, in: in, blocks: blocks,
		archived: make(map[gang.ID][]*gang.Status), owners: make(map[gang.ID]string), recalled: make(map[gang.ID]*gang.Status),
	}
	x.indexArchived()
	return x
}

// all returns the gangs of the submission. It changes nothing in the core.
func (x *expansion) all() ([]*entry, error) {
	var all []*entry
	for _, block := range x.blocks {
		all = append(all, block.elements()...)
	}
	for _, g := range all {
		if err := x.bind(g); err != nil {
			return nil, gang.NameRefused(g.spec.Name, err)
		}
	}
	return all, nil
}

// indexArchived skips gangs past their retention, whose outputs may be being deleted.
func (x *expansion) indexArchived() {
	for _, id := range sortedIDs(x.in.Archived) {
		s := x.in.Archived[id]
		expired := x.cfg.Retention > 0 && s.Times.Ended < gang.Millis(x.now.Add(-x.cfg.Retention))
		if expired || s.Spec == nil || !s.State.Terminal() || x.gangs.get(id) != nil || x.gangs.isDamaged(id) {
			continue
		}
		x.archived[id] = []*gang.Status{&s}
		if s.Array != nil {
			x.archived[s.Array.ID] = append(x.archived[s.Array.ID], &s)
		}
	}
}

// elements returns the gangs of an array, or else g itself.
func (g *entry) elements() []*entry {
	indexes, limit, err := gang.ParseArray(g.spec.Array)
	if err != nil {
		return []*entry{g}
	}
	out := make([]*entry, len(indexes))
	for i, index := range indexes {
		e := *g
		e.spec = new(*g.spec)
		e.spec.Params = g.spec.ParamsAt(index)
		e.rec.ID, e.rec.Seq = g.rec.ID.Element(index), g.rec.Seq+uint64(i)
		e.rec.Array = &gang.ArrayElement{ID: g.rec.ID, Index: index, Size: len(indexes), MaxParallel: limit}
		e.rec.Blocked = limit > 0 && i >= limit
		e.rec.Saved = slices.Clone(g.rec.Saved)
		e.resume()
		out[i] = &e
	}
	return out
}

func (x *expansion) bind(g *entry) error {
	if g.spec.InPipeline() {
		g.rec.Version = gang.PipelineSchemaVersion
	}
	g.spec.After = slices.Clone(g.spec.After)
	for i, d := range g.spec.After {
		id, err := x.resolve(g, d)
		if err != nil {
			return err
		}
		g.spec.After[i].Gang, g.rec.Blocked = string(id), true
	}
	return nil
}

func (x *expansion) resolve(g *entry, d gang.Dependency) (gang.ID, error) {
	own := 0
	if g.rec.Array != nil {
		own = g.rec.Array.Index
	}
	if at := gang.Pipeline(x.in.Specs).Find(d.Target()); at >= 0 {
		if x.blocks[at].rec.Tenant != g.rec.Tenant {
			return "", gang.RefuseField(d.Attribute(), "%q belongs to another tenant", d.Target())
		}
		return d.Resolve(x.blocks[at].rec.ID, own), nil
	}
	id := d.Resolve(gang.ID(d.Target()), own)
	if _, checked := x.owners[id]; !checked {
		x.owners[id] = x.claim(id)
	}
	if x.owners[id] == g.rec.Tenant {
		return id, nil
	}
	if slices.ContainsFunc(x.in.Unarchived, func(id gang.ID) bool { return x.gangs.get(id) == nil }) {
		return "", fmt.Errorf("a dependency has just moved to the archive: %w", gang.ErrNotNow)
	}
	// Another tenant's gang gets the same answer as one that does not exist.
	return "", gang.RefuseField(d.Attribute(), "tenant %q has no gang or array %s, or it has expired", g.rec.Tenant, id)
}

// claim notes the archived gangs of a dependency. It returns their tenant, or "" if any is missing.
func (x *expansion) claim(id gang.ID) (tenant string) {
	group := x.gangs.group(id)
	if len(group.gangs) > 0 {
		tenant = group.gangs[0].rec.Tenant
	}
	for _, s := range x.archived[id] {
		if s.ID != id {
			group.size = s.Array.Size
		}
		tenant, x.recalled[s.ID] = s.Tenant, s
	}
	if len(group.gangs)+len(x.archived[id]) != group.size {
		return ""
	}
	return tenant
}

const (
	// maxPipelineBytes bounds how long one submission occupies the writer.
	maxPipelineBytes = 8 << 20
	// elementBytes and referenceBytes are the most that expand adds to a gang, and to a dependency.
	elementBytes, referenceBytes = 256, 24
)

// expansionBytes returns the most that expand adds to one stored gang.
func expansionBytes(s gang.Spec) int {
	if !s.InPipeline() {
		return 0
	}
	return elementBytes + referenceBytes*len(s.After)
}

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

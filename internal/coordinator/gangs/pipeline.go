package gangs

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// A blocked gang waits for a dependency, or for a slot in its array. It is queued but unknown to the engine, so it
// has no position or reservation, and preempts no gang. All pipeline state is derived from the stored records, so a
// new leader needs no extra recovery.

// AdvancePipelines unblocks or ends the gangs whose dependencies have changed.
func (q *Queue) AdvancePipelines(end func(g *Gang, outcome gang.State, why string)) {
	if !q.step.Deciding() {
		return
	}
	for due := q.gangs.pipelines.due; len(due) > 0; {
		ids := step.SortedKeys(due)
		clear(due) // ending a gang can make further groups due
		for _, id := range ids {
			q.step.EndBatch() // store a dependency's end before its consequences
			q.advanceGroup(q.gangs.Elements(id), end)
		}
	}
}

func (q *Queue) advanceGroup(gangs []*Gang, end func(*Gang, gang.State, string)) {
	active := q.blockHeld(gangs)
	for _, g := range gangs {
		if !g.rec.Blocked {
			continue
		}
		if state, why := q.gangs.brokenDependency(g); state != "" {
			end(g, state, why)
			continue
		}
		limit := g.MaxParallel()
		if limit > 0 && (active >= limit || g.rec.Held) || slices.ContainsFunc(g.spec.After, q.gangs.isUnmet) {
			continue
		}
		if err := q.gangs.CheckInputs(g); err != nil {
			end(g, gang.Failed, err.Error())
			continue
		}
		active++
		q.unblock(g)
	}
}

// blockHeld blocks the held elements of an array with a parallelism limit, so that other elements can use their
// slots. It returns the number of gangs that are neither blocked nor ended.
func (q *Queue) blockHeld(gangs []*Gang) (active int) {
	for _, g := range gangs {
		switch {
		case g.rec.Blocked || g.rec.State.Terminal():
		case g.rec.Held && g.rec.State == gang.Queued && g.MaxParallel() > 0:
			q.Dequeue(g)
			q.gangs.edit(g).Blocked = true
		default:
			active++
		}
	}
	return active
}

func (q *Queue) unblock(g *Gang) {
	r := q.gangs.edit(g)
	r.Blocked = false
	r.Times.Queued = max(r.Times.Queued, gang.Millis(q.step.Now()))
	if r.Attempt == 0 {
		r.Unblocked = gang.Millis(q.step.Now())
		q.describer.RecordArrival(g)
	}
	if !q.step.Now().Before(g.notBefore) {
		q.enqueue(g)
	}
}

// brokenDependency returns the state in which g must end because a dependency can no longer be met, and the reason.
// Both are empty if g can still run.
func (x *Index) brokenDependency(g *Gang) (gang.State, string) {
	for _, d := range g.spec.After {
		group := x.group(gang.ID(d.Gang))
		if !group.complete() {
			return gang.Failed, lostDependency(d).Error()
		}
		if d.AnyOutcome || group.ended == group.succeeded {
			continue
		}
		for _, source := range group.gangs {
			switch source.rec.State {
			case gang.Failed:
				return gang.Failed, fmt.Sprintf("dependency %s failed", source.rec.ID)
			case gang.Cancelled:
				return gang.Cancelled, fmt.Sprintf("cancelled because dependency %s was cancelled", source.rec.ID)
			}
		}
	}
	return "", ""
}

func lostDependency(d gang.Dependency) error {
	return fmt.Errorf("the records of dependency %s are missing or corrupt", d.Gang)
}

func (x *Index) dependencyStatus(d gang.Dependency) client.DependencyStatus {
	group := x.group(gang.ID(d.Gang))
	s := client.DependencyStatus{Gang: d.Gang, Met: group.succeeded, Size: group.size}
	if d.AnyOutcome {
		s.Met = group.ended
	}
	return s
}

func (x *Index) isUnmet(d gang.Dependency) bool {
	s := x.dependencyStatus(d)
	return s.Met < s.Size
}

// maxNamedDependencies limits the dependencies that a wait reason names, so that it fits on one line.
const maxNamedDependencies = 3

// DescribeBlocked adds the wait reason of a blocked gang to its status.
func (x *Index) DescribeBlocked(g *Gang, s *ganginfo.Status) {
	var pending []string
	for _, d := range g.spec.After {
		p := x.dependencyStatus(d)
		name := d.Gang
		if s.Spec != nil {
			s.Dependencies = append(s.Dependencies, p)
		}
		if p.Size > 1 {
			name += fmt.Sprintf(" (%d of %d done)", p.Met, p.Size)
		}
		if p.Met < p.Size && !slices.Contains(pending, name) {
			pending = append(pending, name)
		}
	}
	if more := len(pending) - maxNamedDependencies; more > 0 {
		pending = append(pending[:maxNamedDependencies], fmt.Sprintf("and %d more", more))
	}
	wait := ganginfo.WaitReason{Code: x.BlockedCode(g)}
	switch wait.Code {
	case client.WaitHeld:
		wait.Detail = "held until it is released"
	case client.WaitDependency:
		wait.Detail = "waiting for " + strings.Join(pending, ", ")
	default:
		wait.Detail = fmt.Sprintf("its array runs at most %d at a time", g.MaxParallel())
	}
	s.SetWait(&wait)
}

// BlockedCode returns the wait code of a blocked gang.
func (x *Index) BlockedCode(g *Gang) client.WaitCode {
	switch {
	case g.rec.Held:
		return client.WaitHeld
	case slices.ContainsFunc(g.spec.After, x.isUnmet):
		return client.WaitDependency
	}
	return client.WaitArrayLimit
}

// CheckInputs returns an error if the dependencies of g, which are met, cannot supply its inputs.
func (x *Index) CheckInputs(g *Gang) error {
	parts := 0
	for _, d := range g.spec.After {
		if d.Input == "" {
			continue
		}
		group := x.group(gang.ID(d.Gang))
		if !group.complete() {
			return lostDependency(d)
		}
		for _, source := range x.inputSources(d) {
			kind := "output"
			object := source.rec.Artifact
			n := max(1, len(source.rec.Outputs))
			if d.Thumbnail {
				kind = "thumbnail"
				object = source.rec.Thumbnail
				n = 1
			}
			earlierFiles := !d.Thumbnail && source.rec.MoreOutput && len(source.rec.Partial) > 0
			if object == nil && !earlierFiles {
				return fmt.Errorf("input %s: dependency %s succeeded but left no %s", d.Input, source.rec.ID, kind)
			}
			if !d.Thumbnail && slices.ContainsFunc(source.rec.Outputs, func(o gang.Output) bool { return o.Incomplete }) {
				return fmt.Errorf("input %s: the output of %s is incomplete; see gangd status %[2]s", d.Input, source.rec.ID)
			}
			parts += n
			if parts > gang.MaxInputParts {
				return fmt.Errorf("the inputs consist of more than %d outputs; combine them in stages", gang.MaxInputParts)
			}
		}
	}
	return nil
}

// inputSources returns the gangs whose output an input receives: those of the dependency that have succeeded.
func (x *Index) inputSources(d gang.Dependency) []*Gang {
	var sources []*Gang
	for _, source := range x.Elements(gang.ID(d.Gang)) {
		if source.rec.State == gang.Succeeded {
			sources = append(sources, source)
		}
	}
	return sources
}

// PipelineRun returns the array index and inputs of a gang, or nil if it has neither.
func (x *Index) PipelineRun(g *Gang) *gang.PipelineRun {
	if g.rec.Array == nil && !g.spec.HasInputsFromDependencies() {
		return nil
	}
	run := &gang.PipelineRun{Array: g.rec.Array, ArrayIndexes: g.spec.Array, Inputs: make(map[string][]gang.InputPart)}
	for _, d := range g.spec.After {
		if d.Input == "" {
			continue
		}
		run.Inputs[d.Input] = nil // the input exists even if no gang has succeeded
		for _, source := range x.inputSources(d) {
			element := ""
			if source.rec.ID != gang.ID(d.Gang) {
				element = strconv.Itoa(source.rec.Array.Index)
			}
			run.Inputs[d.Input] = append(run.Inputs[d.Input], source.rec.InputParts(d.Thumbnail, element)...)
		}
	}
	return run
}

// KeeperProtocol returns the minimum link protocol version of a keeper that can run the gang.
func (x *Index) KeeperProtocol(id gang.ID) int {
	minProtocol := gang.MinLinkProtocol
	g := x.Get(id)
	if g == nil {
		return minProtocol
	}
	if o := g.spec.Overrides; o != nil && o.Setup != "" {
		minProtocol = gang.SetupProtocol
	}
	for _, d := range g.spec.After {
		if d.Input == "" || d.Thumbnail {
			continue
		}
		for _, source := range x.inputSources(d) {
			minProtocol = max(minProtocol, source.rec.InputProtocol())
		}
	}
	return minProtocol
}

package coordinator

import (
	"fmt"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/gang"
)

// A blocked gang is queued but unknown to the engine, so it has no position, reservation or
// victims. Everything here follows from the stored records, so a new leader just continues.

// advancePipelines unblocks or ends the gangs whose dependencies have changed.
func (c *Core) advancePipelines() {
	if !c.deciding() {
		return
	}
	for due := c.gangs.pipelines.takeDue(); due != nil; due = c.gangs.pipelines.takeDue() {
		for _, id := range due {
			c.cut() // a dependency's end is durable before its consequences
			c.advanceGroup(c.gangs.group(id).gangs)
		}
	}
}

func (g *entry) maxParallel() int {
	if g.rec.Array == nil {
		return 0
	}
	return g.rec.Array.MaxParallel
}

func (c *Core) advanceGroup(gangs []*entry) {
	active := c.queue.blockHeld(gangs)
	for _, g := range gangs {
		if !g.rec.Blocked {
			continue
		}
		if state, why := c.gangs.brokenDependency(g); state != "" {
			c.endQueued(g, state, why)
			continue
		}
		limit := g.maxParallel()
		if limit > 0 && (active >= limit || g.rec.Held) || slices.ContainsFunc(g.spec.After, c.gangs.unmet) {
			continue
		}
		if err := c.gangs.checkInputs(g); err != nil {
			c.endQueued(g, gang.Failed, err.Error())
			continue
		}
		active++
		c.queue.unblock(g)
	}
}

// blockHeld frees the slots of held elements, and returns how many gangs remain active.
func (q *gangQueue) blockHeld(gangs []*entry) (active int) {
	for _, g := range gangs {
		switch {
		case g.rec.Blocked || g.rec.State.Terminal():
		case g.rec.Held && g.rec.State == gang.Queued && g.maxParallel() > 0:
			q.dequeue(g)
			g.rec.Blocked = true
			q.touch(g)
		default:
			active++
		}
	}
	return active
}

func (q *gangQueue) unblock(g *entry) {
	g.rec.Blocked, g.rec.Times.Queued = false, max(g.rec.Times.Queued, gang.Millis(q.now))
	if g.rec.Attempt == 0 {
		g.rec.Unblocked = gang.Millis(q.now)
		q.arrived(g)
	}
	q.touch(g)
	if !q.now.Before(g.notBefore) {
		q.enqueue(g)
	}
}

// brokenDependency returns how and why g must end, or "" if it can still run.
func (t *gangTable) brokenDependency(g *entry) (gang.State, string) {
	for _, d := range g.spec.After {
		group := t.group(gang.ID(d.Gang))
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

func (t *gangTable) progress(d gang.Dependency) gang.DependencyStatus {
	group := t.group(gang.ID(d.Gang))
	s := gang.DependencyStatus{Gang: gang.ID(d.Gang), Met: group.succeeded, Size: group.size}
	if d.AnyOutcome {
		s.Met = group.ended
	}
	return s
}

func (t *gangTable) unmet(d gang.Dependency) bool {
	s := t.progress(d)
	return s.Met < s.Size
}

// maxNamedDependencies keeps a wait reason on one line.
const maxNamedDependencies = 3

// describeBlocked adds the wait reason of a blocked gang to its status.
func (t *gangTable) describeBlocked(g *entry, s *gang.Status) {
	var pending []string
	for _, d := range g.spec.After {
		p, name := t.progress(d), d.Gang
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
	switch {
	case g.rec.Held:
		s.SetWait(&gang.WaitReason{Code: gang.CodeHeld, Detail: "held until it is released"})
	case pending != nil:
		s.SetWait(&gang.WaitReason{Code: gang.CodeDependency, Detail: "waiting for " + strings.Join(pending, ", ")})
	default:
		s.SetWait(&gang.WaitReason{Code: gang.CodeArrayLimit, Detail: fmt.Sprintf("its array runs at most %d at a time", g.maxParallel())})
	}
}

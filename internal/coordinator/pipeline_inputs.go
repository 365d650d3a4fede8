package coordinator

import (
	"fmt"
	"strconv"

	"github.com/gangd/gangd/internal/gang"
)

// checkInputs reports why the dependencies of g, which have succeeded, cannot supply its inputs.
func (t *gangTable) checkInputs(g *entry) error {
	parts := 0
	for _, d := range g.spec.After {
		if d.Input == "" {
			continue
		}
		group := t.group(gang.ID(d.Gang))
		if !group.complete() {
			return lostDependency(d)
		}
		for _, source := range group.gangs {
			kind, object, n := "output", source.rec.Artifact, max(1, len(source.rec.Outputs))
			if d.Thumbnail {
				kind, object, n = "thumbnail", source.rec.Thumbnail, 1
			}
			if object == nil {
				return fmt.Errorf("input %s: dependency %s succeeded but left no %s", d.Input, source.rec.ID, kind)
			}
			if parts += n; parts > gang.MaxInputParts {
				return fmt.Errorf("the inputs consist of more than %d outputs; combine them in stages", gang.MaxInputParts)
			}
		}
	}
	return nil
}

// pipelineRun returns the array index and inputs of a gang, or nil if it has neither.
func (t *gangTable) pipelineRun(g *entry) *gang.PipelineRun {
	if g.rec.Array == nil && !g.spec.TakesOutputs() {
		return nil
	}
	run := &gang.PipelineRun{Array: g.rec.Array, Inputs: make(map[string][]gang.InputPart)}
	for _, d := range g.spec.After {
		if d.Input == "" {
			continue
		}
		for _, source := range t.group(gang.ID(d.Gang)).gangs {
			element := ""
			if source.rec.ID != gang.ID(d.Gang) {
				element = strconv.Itoa(source.rec.Array.Index)
			}
			run.Inputs[d.Input] = append(run.Inputs[d.Input], source.rec.InputParts(d.Thumbnail, element)...)
		}
	}
	return run
}

// downloadError describes a failed download before the run.
func (c *Core) downloadError(g *entry, format string, args ...any) string {
	switch {
	case g.resumed == nil:
		return fmt.Sprintf("input download "+format, args...)
	case g.spec.TakesOutputs():
		return c.checkpoints.noteError(g, "input or checkpoint download "+format, args...)
	}
	return c.checkpoints.noteError(g, "checkpoint download "+format, args...)
}

package agent

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/video"
)

// twoNodes is a fake leader with 16 GPUs. Its template "engine" supports one node.
type twoNodes struct{}

func (twoNodes) RefusedSizes(_ context.Context, specs []gang.Spec) (refusals []gang.SizeRefusal, err error) {
	for _, spec := range specs {
		switch {
		case spec.GPUs > 16:
			refusals = append(refusals, gang.SizeRefusal{GPUs: spec.GPUs, Reason: &gang.RefusedError{Reason: "the cluster has 16"}})
		case spec.GPUs > 8 && spec.Template == "engine":
			refusals = append(refusals, gang.SizeRefusal{GPUs: spec.GPUs, ByTemplate: true, Reason: &gang.RefusedError{Reason: "use at most 8"}})
		}
	}
	return refusals, nil
}

func TestCheckModelSizes(t *testing.T) {
	for name, c := range map[string]struct {
		template         string
		counts           []int
		finding, warning string
	}{
		"all counts run":               {template: "diffusers", counts: []int{8, 16}},
		"one exceeds the cluster":      {template: "diffusers", counts: []int{8, 32}},
		"one exceeds the template":     {template: "engine", counts: []int{8, 16}, warning: "use at most 8"},
		"all exceed the template":      {template: "engine", counts: []int{16}, finding: "use at most 8"},
		"all exceed the whole cluster": {template: "diffusers", counts: []int{32, 64}, finding: "the cluster has 16"},
	} {
		t.Run(name, func(t *testing.T) {
			took := make(map[int]time.Duration)
			for _, gpus := range c.counts {
				took[gpus] = time.Minute
			}
			model := video.Model{Name: "wide", Template: c.template, Measured: video.RunTimeTable{{Took: took}}, Tiers: []video.Tier{{Name: "a"}, {Name: "b"}}}

			findings, warnings := checkModelSizes(t.Context(), twoNodes{}, []video.Model{model})

			if len(findings) != min(1, len(c.finding)) || len(warnings) != min(1, len(c.warning)) {
				t.Fatalf("the findings are %v, and the warnings %v", findings, warnings)
			}
			for _, f := range append(findings, warnings...) {
				if !strings.Contains(f.Problem, "wide") || !strings.Contains(f.Problem, c.finding+c.warning) {
					t.Errorf("the problem is %q", f.Problem)
				}
			}
		})
	}
}

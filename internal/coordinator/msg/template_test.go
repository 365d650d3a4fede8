package msg

import (
	"errors"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

// A keeper passes input images only to a runner, so a plain program would render without them.
func TestTemplateAdmit_ImagesNeedTheRunnerProtocol(t *testing.T) {
	spec := gang.Spec{Inputs: map[string]gang.Artifact{"image": {}}}
	if err := (Template{RunnerProtocol: true}).Admit(&spec); err != nil {
		t.Errorf("with the runner protocol: %v", err)
	}
	if err := (Template{}).Admit(&spec); !errors.As(err, new(*gang.RefusedError)) {
		t.Errorf(`with protocol "none": got %v, want a refusal`, err)
	}
}

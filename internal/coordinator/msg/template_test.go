package msg

import (
	"errors"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

// A keeper passes input images only to a runner, so a program with protocol "none" would silently render without them.
func TestTemplateAdmit_ImagesNeedTheRunnerProtocol(t *testing.T) {
	spec := gang.Spec{Inputs: map[string]gang.Artifact{"image": {}}}
	if err := (Template{RunnerProtocol: true}).Admit(&spec); err != nil {
		t.Errorf("with the runner protocol: got %v, want no error", err)
	}
	if err := (Template{}).Admit(&spec); !errors.As(err, new(*gang.RefusedError)) {
		t.Errorf(`with protocol "none": got %v, want a refusal`, err)
	}
}

func TestTemplateAdmit_LauncherRefusesDirectoriesAndMounts(t *testing.T) {
	policy := &gang.OverridePolicy{Allow: gang.OverrideNames, Volumes: []string{"data:rw"}}
	for field, o := range map[string]gang.Overrides{
		"project":  {Project: make([]gang.Artifact, 1)},
		"work_dir": {WorkDir: "src"},
		"volumes":  {Volumes: []gang.Volume{{Source: "data", Destination: "/data"}}},
		"":         {Volumes: []gang.Volume{{Source: "data"}}},
	} {
		for launcher, want := range map[bool]string{true: field, false: ""} {
			err := Template{Overrides: policy, Launcher: launcher}.Admit(&gang.Spec{Overrides: &o})
			if refused, ok := errors.AsType[*gang.RefusedError](err); ok != (want != "") || ok && refused.Field != want {
				t.Errorf("field %q with launcher %t: got %v, want the field refused only with a launcher", field, launcher, err)
			}
		}
	}
}

// A runner reads LOCAL_RANK to identify its rank to the keeper.
func TestTemplateAdmit_RefusesRankVariablesForRunners(t *testing.T) {
	policy := &gang.OverridePolicy{Allow: gang.OverrideNames}
	for _, runner := range []bool{true, false} {
		spec := gang.Spec{Overrides: &gang.Overrides{Env: map[string]string{"LOCAL_RANK": ""}}}
		err := Template{Overrides: policy, RunnerProtocol: runner}.Admit(&spec)
		if errors.As(err, new(*gang.RefusedError)) != runner {
			t.Errorf("runner protocol %t: got %v, want a refusal only with the runner protocol", runner, err)
		}
	}
}

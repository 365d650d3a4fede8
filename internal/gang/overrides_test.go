package gang

import (
	"errors"
	"strings"
	"testing"
)

func TestOverridePolicy(t *testing.T) {
	args := &Overrides{Args: []string{}}
	allowsArgs := &OverridePolicy{Allow: []string{OverrideArgs}}
	for name, c := range map[string]struct {
		policy  *OverridePolicy
		spec    Spec
		refused string
		reuse   Reuse
	}{
		"no overrides":     {policy: allowsArgs, spec: Spec{Reuse: ReuseAny}, reuse: ReuseAny},
		"allowed":          {policy: allowsArgs, spec: Spec{Overrides: args, Reuse: ReuseTenant}, reuse: ReuseNever},
		"listed tenant":    {policy: &OverridePolicy{Allow: allowsArgs.Allow, Tenants: []string{"a"}}, spec: Spec{Tenant: "a", Overrides: args}, reuse: ReuseNever},
		"unlisted tenant":  {policy: &OverridePolicy{Allow: allowsArgs.Allow, Tenants: []string{"a"}}, spec: Spec{Tenant: "b", Overrides: args}, refused: "args"},
		"no opt-in":        {spec: Spec{Overrides: args}, refused: "args"},
		"another override": {policy: allowsArgs, spec: Spec{Overrides: &Overrides{Command: "x"}}, refused: "command"},
		"shared lane":      {policy: allowsArgs, spec: Spec{Overrides: args, Reuse: ReuseAny}, refused: "reuse", reuse: ReuseAny},
	} {
		refused := new(RefusedError)
		err := c.policy.Admit(&c.spec, true)
		if errors.As(err, &refused) != (c.refused != "") || refused.Field != c.refused || c.spec.Reuse != c.reuse {
			t.Errorf("%s: got %v and reuse %q, want field %q refused and reuse %q", name, err, c.spec.Reuse, c.refused, c.reuse)
		}
	}
}

func TestOverridePolicy_RefusalNamesTheAttributeThatWasWritten(t *testing.T) {
	for attribute, c := range map[string]struct {
		overrides Overrides
		needs     string
	}{
		"project":    {Overrides{Project: []Artifact{{}}}, "command"},
		"work_dir":   {Overrides{WorkDir: "src"}, "command"},
		"secret_env": {Overrides{SecretEnv: Secrets{"TOKEN": "t"}}, "env"},
		"cores":      {Overrides{Resources: Need{Cores: 2}}, "cpu"},
		"memory_max": {Overrides{MemoryMaxMiB: 1024}, "memory"},
	} {
		err := new(OverridePolicy).Check("a", &c.overrides)
		refused, ok := errors.AsType[*RefusedError](err)
		if !ok || refused.Field != attribute || !strings.Contains(refused.Reason, `add "`+c.needs+`"`) {
			t.Errorf("%s: got %v, want advice to allow %s", attribute, err, c.needs)
		}
	}
}

func TestWithoutParams_DropsOverrides(t *testing.T) {
	spec := &Spec{Overrides: &Overrides{Env: map[string]string{"TOKEN": "secret"}}}
	if spec.WithoutParams().Overrides != nil || spec.Overrides == nil {
		t.Error("WithoutParams must drop the overrides from its copy only")
	}
}

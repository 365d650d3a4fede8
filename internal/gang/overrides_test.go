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
		policy       *OverridePolicy
		spec         Spec
		refusedField string // empty if the gang is admitted
		reuse        Reuse
	}{
		"no overrides":                 {policy: allowsArgs, spec: Spec{Reuse: ReuseAny}, reuse: ReuseAny},
		"allowed":                      {policy: allowsArgs, spec: Spec{Overrides: args, Reuse: ReuseTenant}, reuse: ReuseNever},
		"listed tenant":                {policy: &OverridePolicy{Allow: allowsArgs.Allow, Tenants: []string{"a"}}, spec: Spec{Tenant: "a", Overrides: args}, reuse: ReuseNever},
		"unlisted tenant":              {policy: &OverridePolicy{Allow: allowsArgs.Allow, Tenants: []string{"a"}}, spec: Spec{Tenant: "b", Overrides: args}, refusedField: "args"},
		"template without a policy":    {spec: Spec{Overrides: args}, refusedField: "args"},
		"override that is not allowed": {policy: allowsArgs, spec: Spec{Overrides: &Overrides{Command: "x"}}, refusedField: "command"},
		"overrides with reuse = any":   {policy: allowsArgs, spec: Spec{Overrides: args, Reuse: ReuseAny}, refusedField: "reuse", reuse: ReuseAny},
	} {
		refused := new(RefusedError)
		const resettable = true
		err := c.policy.Admit(&c.spec, resettable)
		isRefused := errors.As(err, &refused)
		wantRefused := c.refusedField != ""
		if isRefused != wantRefused || refused.Field != c.refusedField {
			t.Errorf("%s: Admit = %v, want refused = %t with field %q", name, err, wantRefused, c.refusedField)
		}
		if c.spec.Reuse != c.reuse {
			t.Errorf("%s: Admit set reuse to %q, want %q", name, c.spec.Reuse, c.reuse)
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

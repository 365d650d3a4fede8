package gang

import (
	"fmt"
	"maps"
	"slices"
)

// FieldSecretEnv is the attribute for secret variables. The template must allow the override "env".
const FieldSecretEnv = "secret_env"

// Secrets are environment variables whose values only the ranks may see. A submitted value is never
// empty, so an empty one has been erased.
type Secrets map[string]string

// Format prints only the names, so that no log or error can contain a value.
func (s Secrets) Format(f fmt.State, _ rune) { fmt.Fprint(f, s.Names()) }

// Names returns the sorted names of the variables.
func (s Secrets) Names() []string { return slices.Sorted(maps.Keys(s)) }

// SecretNames returns the sorted names of the gang's secret variables, even after their values were erased.
func (s *Spec) SecretNames() []string {
	if s == nil || s.Overrides == nil {
		return nil
	}
	return s.Overrides.SecretEnv.Names()
}

// WithoutSecrets returns a copy with the secret values erased, or s itself if it has none.
func (s *Spec) WithoutSecrets() *Spec {
	if s == nil || s.Overrides == nil || len(s.Overrides.SecretEnv) == 0 {
		return s
	}
	erased := make(Secrets)
	for name := range s.Overrides.SecretEnv {
		erased[name] = ""
	}
	if maps.Equal(erased, s.Overrides.SecretEnv) {
		return s
	}
	out := *s
	out.Overrides = new(*s.Overrides)
	out.Overrides.hideSecrets()
	out.Overrides.SecretEnv = erased
	return &out
}

// ForKeeper returns a copy in which the secrets are merged into Env. Every keeper that supports overrides understands Env.
func (o *Overrides) ForKeeper() *Overrides {
	out := *o
	out.Env = make(map[string]string)
	out.SecretEnv = nil
	maps.Copy(out.Env, o.Env)
	maps.Copy(out.Env, o.SecretEnv)
	return &out
}

func (o *Overrides) validateSecrets(f *fieldErrors) {
	if len(o.SecretEnv) == 0 {
		return
	}
	names := o.SecretEnv.Names()
	for _, name := range names {
		if _, plain := o.Env[name]; plain {
			f.addInvalid(FieldSecretEnv, "%s is also in env", name)
		} else if o.SecretEnv[name] == "" {
			f.addInvalid(FieldSecretEnv, "%s has no value", name)
		}
	}
	f.checkVariableNames(FieldSecretEnv, names)
	f.checkProcessStrings(FieldSecretEnv, o.ForKeeper().Environ()) // env and secret_env share one size limit
}

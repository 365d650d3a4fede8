package gang

import (
	"cmp"
	"slices"
	"strings"
)

// A shell expands "--token $HF_TOKEN" before gangd sees it, so a secret's value can also be part of the command line.
// Wherever the values are erased, a placeholder takes its place there. A rerun, which gets the values again, restores it.

// minHiddenSecretBytes is the length of the shortest value that is hidden. A shorter one may be there by coincidence.
const minHiddenSecretBytes = 8

func secretPlaceholder(name string) string { return "***" + name + "***" }

// hideSecrets replaces the values of SecretEnv in the command line with their placeholders.
func (o *Overrides) hideSecrets() {
	names := o.SecretEnv.Names()
	longestFirst := func(a, b string) int { return cmp.Compare(len(o.SecretEnv[b]), len(o.SecretEnv[a])) }
	slices.SortStableFunc(names, longestFirst) // one value may begin with another
	var pairs []string
	for _, name := range names {
		if value := o.SecretEnv[name]; len(value) >= minHiddenSecretBytes {
			pairs = append(pairs, value, secretPlaceholder(name))
		}
	}
	o.replaceInCommandLine(strings.NewReplacer(pairs...))
}

// RestoreSecrets sets the values of the secret variables, and puts them in place of their placeholders.
func (o *Overrides) RestoreSecrets(secrets Secrets) {
	o.SecretEnv = secrets
	var pairs []string
	for _, name := range secrets.Names() {
		pairs = append(pairs, secretPlaceholder(name), secrets[name])
	}
	o.replaceInCommandLine(strings.NewReplacer(pairs...))
}

// replaceInCommandLine changes Setup, and a copy of Args.
func (o *Overrides) replaceInCommandLine(r *strings.Replacer) {
	o.Setup = r.Replace(o.Setup)
	o.Args = slices.Clone(o.Args)
	for i, arg := range o.Args {
		o.Args[i] = r.Replace(arg)
	}
}

package video

import (
	"cmp"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/gang"
)

// NamesVersion reports whether a request's model is meant as NAME@VERSION, even if it is malformed. No name of a model
// or an alias contains "@".
func NamesVersion(model string) bool { return strings.Contains(model, "@") }

// RegistryName returns the name under which the model's weights are pushed.
func (m *Model) RegistryName() string { return gang.ModelName(cmp.Or(m.Weights, m.Template)) }

// WeightsFor returns the model of the gang that renders a request for m. If the requested name has a version, that
// version replaces both a rollout's choice and the one in the configuration.
func (m *Model) WeightsFor(requested string) string {
	if _, version := gang.SplitModel(requested); version != "" {
		return m.RegistryName() + "@" + version
	}
	return m.Weights
}

// findVersioned returns the model for NAME@VERSION. NAME is a model, an alias, or else the registry name of a model's
// weights. It does not check that the version exists.
func (c *Catalog) findVersioned(ref string) (*Model, error) {
	name, version := gang.SplitModel(ref)
	if version == "" || NamesVersion(name) {
		return nil, gang.RefuseField("model", "%.140q is not NAME@VERSION: a version is the first 4 to 64 lowercase hexadecimal digits of a digest", ref)
	}
	named, err := c.Find(name)
	if err == nil {
		return named, nil
	}
	var users []string
	for i := range c.Models {
		if c.Models[i].RegistryName() == name {
			users = append(users, c.Models[i].Name)
		}
	}
	switch {
	case len(users) == 0:
		return nil, err
	case len(users) == 1:
		return c.Find(users[0])
	case slices.Contains(users, cmp.Or(c.Aliases[c.Default], c.Default)):
		return c.Find(c.Default)
	}
	return nil, gang.RefuseField("model", "several models use the weights %s (%s): name one, as in %s@%s", name, strings.Join(users, ", "), users[0], version)
}

// PinnedModel returns the model and the version of its weights as NAME@VERSION, which a request can name as its
// model. It returns only the name if the weights are not in the registry.
func (p *Plan) PinnedModel() string {
	if len(p.Gang.Pins) == 0 {
		return p.Model
	}
	return gang.Pin{Name: p.Model, Digest: p.Gang.Pins[0].Digest}.String()
}

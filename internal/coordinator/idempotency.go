package coordinator

import (
	"fmt"
	"slices"

	"github.com/gangd/gangd/internal/gang"
)

// submissions indexes the gangs in Consul by idempotency key, in order of acceptance.
type submissions map[string][]*entry

func (s submissions) add(g *entry) {
	if g.spec == nil || g.spec.Submission == nil {
		return
	}
	key := g.spec.Submission.Key
	s[key] = insertBySeq(s[key], g)
}

func (s submissions) remove(g *entry) {
	if g.spec == nil || g.spec.Submission == nil {
		return
	}
	key := g.spec.Submission.Key
	if s[key] = slices.DeleteFunc(s[key], func(e *entry) bool { return e == g }); len(s[key]) == 0 {
		delete(s, key)
	}
}

// replay returns the gangs that an earlier request with the same key created, if any.
func (s submissions) replay(specs []gang.Spec) ([]*entry, error) {
	if len(specs) == 0 || specs[0].Submission == nil {
		return nil, nil
	}
	switch earlier := s[specs[0].Submission.Key]; {
	case len(earlier) == 0:
		return nil, nil
	case earlier[0].spec.Submission.Digest != specs[0].Submission.Digest:
		return nil, gang.ErrKeyReused
	case len(earlier) != gang.CountGangs(specs):
		return nil, fmt.Errorf("the submission was already accepted, and one of its gangs is archived: %w", gang.ErrTerminal)
	default:
		return slices.Clone(earlier), nil
	}
}

// Submitted returns the gangs in Consul with a gang.Submission.Key, in order of acceptance.
func (v View) Submitted(key string) []gang.Status {
	var out []gang.Status
	reasons := v.core.engine.Explainer(v.core.now)
	for _, g := range v.core.gangs.byKey[key] {
		out = append(out, v.describe(g, true, reasons))
	}
	return out
}

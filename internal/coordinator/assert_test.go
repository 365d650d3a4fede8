package coordinator

import (
	"errors"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/gang"
)

// mentions reports whether a message carries all of the given facts, such as
// names, numbers and settings. Tests do not depend on the wording around them.
func mentions(message string, facts ...string) bool {
	return !slices.ContainsFunc(facts, func(fact string) bool { return !strings.Contains(message, fact) })
}

// isRefusal reports whether err rejects a request because of the given field.
func isRefusal(err error, field string) bool {
	refused, ok := errors.AsType[*gang.RefusedError](err)
	return ok && refused.Field == field
}

func placedOn(g *gangs.Gang, node string) bool {
	return slices.ContainsFunc(g.Members(), func(m gang.Member) bool { return m.Node == node })
}

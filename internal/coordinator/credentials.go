package coordinator

import (
	"slices"

	"github.com/gangd/gangd/internal/auth"
)

// Credentials lists the tokens and node certificates that expire.
func (v View) Credentials() []auth.Credential {
	all := v.core.nodes.Credentials()
	for _, t := range v.Tokens() {
		all = append(all, t.Credential())
	}
	return slices.DeleteFunc(all, func(c auth.Credential) bool { return c.Until == 0 })
}

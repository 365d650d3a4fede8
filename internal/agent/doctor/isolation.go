package doctor

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// Isolation holds the facts that determine whether tenants can reach each other on a node.
type Isolation struct {
	// Templates holds the valid templates, keyed by name.
	Templates map[string]TemplateAccess
	Nodes     []Node
	// PublicBlobDir is the directory of a file:// store that every local user can enter. Otherwise it is empty.
	PublicBlobDir string
}

// TemplateAccess describes which user a template runs as, and whose code it runs.
type TemplateAccess struct {
	// User is empty if the template runs as root, or uses run_as.
	User      string
	Overrides *gang.OverridePolicy
	Needs     gang.Isolation
	// InputAsRoot is true if the template would process tenants' input as root: tenants can use it, and it names no user.
	InputAsRoot bool
}

// Warnings returns a warning for each way in which tenants' code can reach other tenants' files or processes.
func (i Isolation) Warnings() (out []client.Finding) {
	for _, name := range slices.Sorted(maps.Keys(i.Templates)) {
		t := i.Templates[name]
		if t.InputAsRoot {
			out = append(out, client.Finding{Where: "nomad", Problem: fmt.Sprintf("template %s parses tenants' inputs as the Nomad client's user, which is normally root", name),
				Advice: `add run_as = "service" to its config, or register the shipped template again; see docs/operate/templates.md#the-service-user`})
		}
		if t.Overrides != nil && t.User != "" {
			out = append(out, client.Finding{Where: "nomad", Problem: fmt.Sprintf("template %s runs tenants' code as the user %s: %s", name, t.User, i.exposure(name)),
				Advice: `replace its user with run_as = "tenant"; see docs/operate/templates.md#tenant-users`})
		}
	}
	if i.PublicBlobDir != "" {
		out = append(out, client.Finding{Where: "blob", Problem: fmt.Sprintf("every local user, including tenants' code, can read the blob store %s", i.PublicBlobDir),
			Advice: fmt.Sprintf("run `chmod o-rwx %s`", i.PublicBlobDir)})
	}
	return append(out, i.weakNodes()...)
}

// exposure names the worst consequence of a template's fixed user.
func (i Isolation) exposure(name string) string {
	t := i.Templates[name]
	if len(t.Overrides.Tenants) != 1 {
		return "tenants can read each other's files and memory"
	}
	var others []string
	for _, other := range slices.Sorted(maps.Keys(i.Templates)) {
		if other != name && i.Templates[other].User == t.User {
			others = append(others, other)
		}
	}
	if len(others) > 0 {
		return "it can read the files and memory of gangs of " + strings.Join(others, ", ")
	}
	return "it sees all processes, and can read any other tenant's gang of this template"
}

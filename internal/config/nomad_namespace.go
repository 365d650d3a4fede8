package config

import (
	"github.com/hashicorp/hcl/v2"

	"github.com/gangd/gangd/internal/gang"
)

// nomadNamespace reads a nomad_namespace block. It must run after the nomad block has been read.
func (r *agentReader) nomadNamespace(b *hcl.Block) {
	name := b.Labels[0]
	tenant := ""
	found := r.read(b.Body, []attribute{{name: "tenant", required: true, set: nonEmptyText(&tenant),
		doc: "The tenant to which the namespace's gangs belong."}})
	switch _, repeated := r.agent.NomadNamespaces[name]; {
	case found.invalid["tenant"]:
	case !gang.IsLabel(name):
		r.errorf("nomad_namespace", b.LabelRanges[0], "%q is not the name of one namespace.", name)
	case name == r.agent.Nomad.Namespace:
		r.errorf("nomad_namespace", b.LabelRanges[0], "Namespace %q has gangd's templates and lanes, so tenants must not submit jobs to it. Create another.", name)
	case repeated:
		r.errorf("nomad_namespace", b.LabelRanges[0], "Namespace %q is already mapped to a tenant.", name)
	case !gang.IsLabel(tenant):
		r.errorf("tenant", found.at["tenant"], "%q is not a valid tenant name.", tenant)
	case r.agent.NomadNamespaces == nil:
		r.agent.NomadNamespaces = map[string]string{name: tenant}
	default:
		r.agent.NomadNamespaces[name] = tenant
	}
}

package nomad

import "github.com/hashicorp/nomad/api"

// assignPool moves a template that names no node pool, which Nomad stores as
// "default", to gangd's pool. It returns a *TemplateError if the template names
// a pool that has none of gangd's nodes.
func assignPool(job *api.Job, pool string) error {
	switch named := value(job.NodePool); {
	case pool == "":
	case named == "" || named == api.NodePoolDefault:
		job.NodePool = &pool
	case named != pool && named != api.NodePoolAll && pool != api.NodePoolAll:
		var r validator
		r.addError("job", "node_pool is %q, but gangd uses %q (nomad.node_pool); remove the attribute", named, pool)
		return &TemplateError{Template: value(job.ID), Errors: r.errs}
	}
	return nil
}

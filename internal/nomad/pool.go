package nomad

import "github.com/hashicorp/nomad/api"

// assignPool moves a template that names no node pool, which Nomad stores as
// "default", to gangd's pool. It returns a *TemplateError if the template names
// a pool that has none of gangd's nodes.
func assignPool(job *api.Job, pool string) error {
	switch templatePool := value(job.NodePool); {
	case pool == "":
	case templatePool == "" || templatePool == api.NodePoolDefault:
		job.NodePool = &pool
	case templatePool != pool && templatePool != api.NodePoolAll && pool != api.NodePoolAll:
		var v validator
		v.addError("job", "node_pool is %q, but gangd uses %q (nomad.node_pool); remove the attribute", templatePool, pool)
		return &TemplateError{Template: value(job.ID), Errors: v.errs}
	}
	return nil
}

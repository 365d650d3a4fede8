package agent

import (
	"context"

	"github.com/gangd/gangd/internal/agent/doctor"
	"github.com/gangd/gangd/internal/check"
	"github.com/gangd/gangd/internal/nomad"
)

// templateAccess reads the access settings of each template, until ctx ends. It skips invalid templates, which other
// checks report.
func (c *checkup) templateAccess(ctx context.Context, jobs []nomad.TemplateChanged) map[string]doctor.TemplateAccess {
	found := make(map[string]doctor.TemplateAccess)
	access := accessOf(c.cfg)
	for _, job := range jobs {
		if t, err := c.nomad.Template(ctx, job.Name); err == nil {
			found[job.Name] = describeAccess(job.Name, t, access)
		}
	}
	return found
}

// describeAccess returns a template's access settings. The check template is exempt from InputAsRoot, because it
// parses no tenant input.
func describeAccess(name string, t nomad.Template, access doctor.Access) doctor.TemplateAccess {
	namesUser := t.User != "" || t.RunAsTenant || t.RunAsService
	return doctor.TemplateAccess{
		User: t.User, Overrides: t.Overrides, Needs: t.Isolation,
		InputAsRoot: !namesUser && name != check.Template && access.TakesTenantInput(name),
	}
}

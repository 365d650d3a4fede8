package coordinator

import "github.com/gangd/gangd/internal/gang"

// admitRunAs checks a gang whose template runs as the tenant's user, and keeps its lanes to its tenant.
func admitRunAs(s *gang.Spec) error {
	if s.Video != "" {
		return gang.RefuseField("template", `a video model's template needs one service user; an operator must remove its run_as = "tenant"`)
	}
	if s.Reuse != gang.ReuseNever {
		s.Reuse = gang.ReuseTenant
	}
	return nil
}

// checkUser refuses a gang that needs a Unix user and cannot get it.
func (c *Core) checkUser(s gang.Spec, t Template) error {
	if o := s.Overrides; o != nil && o.Jobspec != nil && o.Jobspec.User != "" && (!t.RunAsTenant || o.Jobspec.User != c.configuredUser(s.Tenant)) {
		return gang.NameRefused(s.Name, gang.RefuseField("user", "a gang runs as its tenant's user, which is not %.80q: remove it, or ask an operator to set user for tenant %s", o.Jobspec.User, s.Tenant))
	}
	if !t.RunAsTenant || c.configuredUser(s.Tenant) != "" {
		return nil
	}
	return gang.NameRefused(s.Name, c.userIDs.Check(s.Tenant))
}

// assignUsers fixes the Unix user of accepted gangs, so that all attempts can use the same files.
func (c *Core) assignUsers(accepted []*entry, templates map[string]Template) {
	for _, g := range accepted {
		if !templates[g.spec.Template].RunAsTenant {
			continue
		}
		user, created := c.configuredUser(g.rec.Tenant), false
		if user == "" {
			user, created = c.userIDs.Assign(g.rec.Tenant)
		}
		if g.spec.RunAs = user; created {
			c.cut() // the assignment is durable before the gang
		}
	}
}

func (c *Core) configuredUser(tenant string) gang.UnixUser { return c.cfg.Policy.Tenants[tenant].User }

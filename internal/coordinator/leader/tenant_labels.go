package leader

import (
	"sync"

	"github.com/gangd/gangd/internal/scheduler"
)

const (
	// Tenants with a tenant block have a separate limit, so that other tenants cannot crowd them out.
	maxConfiguredLabels   = 200
	maxUnconfiguredLabels = 50
	// otherTenants is the label for all further tenants. It is not a valid tenant name.
	otherTenants = "(other)"
)

// tenantLabels limits the number of values of the tenant label. A tenant that has its own value keeps it until the
// process exits, so that its counters stay continuous.
type tenantLabels struct {
	mu                       sync.Mutex
	hasOwnLabel              map[string]bool
	configured, unconfigured int
}

func newTenantLabels() *tenantLabels { return &tenantLabels{hasOwnLabel: make(map[string]bool)} }

func (l *tenantLabels) configure(tenants []scheduler.Tenant) {
	for _, t := range tenants {
		l.assign(t.Name, &l.configured, maxConfiguredLabels)
	}
}

func (l *tenantLabels) labelFor(tenant string) string {
	return l.assign(tenant, &l.unconfigured, maxUnconfiguredLabels)
}

func (l *tenantLabels) assign(tenant string, used *int, limit int) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.hasOwnLabel[tenant] {
		if *used == limit {
			return otherTenants
		}
		l.hasOwnLabel[tenant] = true
		*used++
	}
	return tenant
}

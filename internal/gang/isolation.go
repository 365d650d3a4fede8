package gang

// Node attributes that say why a node cannot isolate some kind of template. Such templates avoid the node.
const (
	// IsolationErrorAttribute applies to all templates that have run_as = "tenant" or allow overrides.
	IsolationErrorAttribute = "driver.gang.isolation_error"
	// RunAsErrorAttribute applies to the templates with run_as.
	RunAsErrorAttribute = "driver.gang.run_as_error"
	// EngineErrorAttribute applies to the templates that also start Docker or Podman.
	EngineErrorAttribute = "driver.gang.container_engine_error"
)

// Node attributes that replace RunAsErrorAttribute and EngineErrorAttribute if the driver has allow_weak_isolation.
// They describe what a tenant's code could do on the node.
const (
	RunAsRiskAttribute  = "driver.gang.run_as_risk"
	EngineRiskAttribute = "driver.gang.container_engine_risk"
)

// Isolation describes the protection that a template needs from a node, to keep each tenant's code apart from other
// tenants and from the host.
type Isolation struct {
	// TenantCode is true if the template has run_as = "tenant" or allows overrides. It is always true if another field is.
	TenantCode bool
	RunAs      bool
	// Engine is true if Docker or Podman runs the code.
	Engine bool
}

// ErrorAttributes returns the names of the node attributes that exclude a node from running the template.
func (i Isolation) ErrorAttributes() (names []string) {
	if i.TenantCode {
		names = append(names, IsolationErrorAttribute)
	}
	if i.RunAs {
		names = append(names, RunAsErrorAttribute)
	}
	if i.Engine {
		names = append(names, EngineErrorAttribute)
	}
	return names
}

// RiskAttributes returns the names of the node attributes that mean that a node runs the template with weak isolation.
func (i Isolation) RiskAttributes() (names []string) {
	if i.RunAs {
		names = append(names, RunAsRiskAttribute)
	}
	if i.Engine {
		names = append(names, EngineRiskAttribute)
	}
	return names
}

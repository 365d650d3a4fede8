package gang

// Node attributes that say why a node cannot isolate some kind of template. Such templates avoid the node.
const (
	// IsolationErrorAttribute concerns all templates with run_as = "tenant" or overrides.
	IsolationErrorAttribute = "driver.gang.isolation_error"
	// RunAsErrorAttribute concerns those with run_as.
	RunAsErrorAttribute = "driver.gang.run_as_error"
	// EngineErrorAttribute concerns those that also start Docker or Podman.
	EngineErrorAttribute = "driver.gang.container_engine_error"
)

// Node attributes that replace RunAsErrorAttribute and EngineErrorAttribute if the driver has allow_weak_isolation.
// They describe what a tenant's code could do on the node.
const (
	RunAsRiskAttribute  = "driver.gang.run_as_risk"
	EngineRiskAttribute = "driver.gang.container_engine_risk"
)

// Isolation is what a template needs of a node, to keep tenants' code apart from each other and from the host.
type Isolation struct {
	// TenantCode is true with run_as = "tenant" or overrides. The other fields imply it.
	TenantCode bool
	RunAs      bool
	// Engine is true if Docker or Podman runs the code.
	Engine bool
}

// ErrorAttributes lists the attributes that exclude a node.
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

// RiskAttributes lists the attributes of a node that runs the template with weak isolation.
func (i Isolation) RiskAttributes() (names []string) {
	if i.RunAs {
		names = append(names, RunAsRiskAttribute)
	}
	if i.Engine {
		names = append(names, EngineRiskAttribute)
	}
	return names
}

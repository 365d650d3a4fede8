package task

import (
	"fmt"
	"os"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/plugins/driver/allocdir"
	"github.com/gangd/gangd/plugins/driver/process"
)

// kernel describes what a node offers for the isolation of tenants' code.
type kernel struct {
	// guardErr is the reason why the node cannot isolate tenants' code at all, or nil.
	guardErr error
	// hidesProcesses is true if a lane can be kept from seeing other users' processes.
	hidesProcesses bool
	// sharesAllocDir is true if a guarded lane's files are also visible outside its mount namespace.
	sharesAllocDir bool
}

// probeKernel detects the features by trying them, because distributions backport them. A driver without root
// isolates nothing, so it reports no missing features.
func probeKernel() kernel {
	if os.Geteuid() != 0 {
		return kernel{hidesProcesses: true, sharesAllocDir: true}
	}
	return kernel{
		guardErr:       allocdir.CheckGuard(),
		hidesProcesses: process.CanHideProcesses(),
		sharesAllocDir: allocdir.CanShare(),
	}
}

// attributes returns the node attributes for what the kernel lacks.
func (k kernel) attributes(allowWeak bool) map[string]string {
	if k.guardErr != nil {
		return map[string]string{gang.IsolationErrorAttribute: k.guardErr.Error()}
	}
	attributes := make(map[string]string)
	switch {
	case k.hidesProcesses:
	case allowWeak:
		attributes[gang.RunAsRiskAttribute] = "tenants can read each other's command lines, unless the host has Linux 5.8 or mounts /proc with hidepid=2"
	default:
		attributes[gang.RunAsErrorAttribute] = "run_as needs Linux 5.8, or hidepid=2 on the host's /proc, or allow_weak_isolation in the driver's plugin block"
	}
	switch {
	case k.sharesAllocDir:
	case allowWeak:
		attributes[gang.EngineRiskAttribute] = "tenants' code in Docker or Podman can become root through symbolic links, unless the host has Linux 5.14"
	default:
		attributes[gang.EngineErrorAttribute] = "tenants' code in Docker or Podman needs Linux 5.14, or allow_weak_isolation in the driver's plugin block"
	}
	return attributes
}

// checkTemplate returns an error if this node cannot provide the isolation that a template needs. The leader should
// not have placed such a template here. needsGuard is true if the lane's directory must be protected with
// allocdir.Dir.Guard.
func (k kernel) checkTemplate(needs gang.Isolation, allowWeak bool) (needsGuard bool, err error) {
	attributes := k.attributes(allowWeak)
	for _, name := range needs.ErrorAttributes() {
		if problem, lacks := attributes[name]; lacks {
			return false, fmt.Errorf("this node cannot isolate the template: %s", problem)
		}
	}
	// A shadow directory cannot guard a lane with a container engine. The engine would mount Nomad's directory, while
	// the keeper would look for results in the shadow.
	return k.sharesAllocDir || !needs.Engine, nil
}

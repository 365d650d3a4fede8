// Package feasibility predicts on which nodes Nomad would place a task group, ignoring free capacity. Nomad has no
// API for this, so the package reimplements the rules of its scheduler. It treats any requirement that it does not
// know as met, and leaves the decision to Nomad.
package feasibility

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/ryanuber/go-glob"
)

// Node holds the node properties that job constraints can test.
type Node struct {
	ID, Name, Datacenter, Class, Pool string
	Attributes, Meta                  map[string]string
	// Drivers are the healthy task drivers.
	Drivers []string
	Volumes []Volume
	// Devices are the device groups, named vendor/type/model.
	Devices []Device
}

// Volume is a host volume, offered or requested.
type Volume struct {
	Name     string
	ReadOnly bool
}

// Device is a number of devices, offered or requested.
type Device struct {
	Name  string
	Count int
}

// Satisfies reports whether the device group d could serve a request. Nomad never splits a request across groups.
// Requests are named type, vendor/type or vendor/type/model.
func (d Device) Satisfies(request Device) bool {
	name := d.Name
	if !strings.Contains(request.Name, "/") {
		_, name, _ = strings.Cut(name, "/")
	}
	return d.Count >= request.Count && strings.HasPrefix(name+"/", request.Name+"/")
}

// IsGPU reports whether the device's type is "gpu".
func (d Device) IsGPU() bool { return d.Name == "gpu" || strings.Contains(d.Name+"/", "/gpu/") }

// Offers reports whether one of the node's device groups could serve a request.
func (n *Node) Offers(request Device) bool {
	return slices.ContainsFunc(n.Devices, func(d Device) bool { return d.Satisfies(request) })
}

// Requirements restrict the nodes of a task group. The zero value allows every node.
type Requirements struct {
	// Datacenters may contain the wildcard "*".
	Datacenters []string
	Pool        string
	Drivers     []string
	Volumes     []Volume
	Constraints []Constraint
	Features    []Feature
}

// Feature is a node attribute that gangd's driver sets to "true" if the feature is available, or else to the reason
// why it is not.
type Feature struct{ Name, Attribute string }

func (f Feature) unmet(n *Node) string {
	value := n.Attributes[f.Attribute]
	if value == "true" {
		return ""
	}
	return fmt.Sprintf("%s (unavailable: %.200s)", f.Name, cmp.Or(value, "upgrade gangd-driver"))
}

// Checker is a compiled form of Requirements.
type Checker struct {
	checks   []check
	features []Feature
}

type check struct {
	text string
	met  func(*Node) bool
}

// Compile returns a Checker, which tests many nodes efficiently.
func (r Requirements) Compile() Checker {
	var checks []check
	if len(r.Datacenters) > 0 {
		checks = append(checks, check{fmt.Sprintf("datacenters = %q", r.Datacenters), func(n *Node) bool {
			return slices.ContainsFunc(r.Datacenters, func(pattern string) bool { return glob.Glob(pattern, n.Datacenter) })
		}})
	}
	if r.Pool != "" && r.Pool != "all" {
		checks = append(checks, check{fmt.Sprintf("node_pool = %q", r.Pool), func(n *Node) bool { return n.Pool == "" || n.Pool == r.Pool }})
	}
	for _, driver := range r.Drivers {
		checks = append(checks, check{fmt.Sprintf("driver %q", driver), func(n *Node) bool { return slices.Contains(n.Drivers, driver) }})
	}
	for _, v := range r.Volumes {
		text := fmt.Sprintf("host volume %q", v.Name)
		if !v.ReadOnly {
			text = "writable " + text
		}
		checks = append(checks, check{text, func(n *Node) bool {
			return slices.Contains(n.Volumes, v) || slices.Contains(n.Volumes, Volume{Name: v.Name})
		}})
	}
	for _, constraint := range r.Constraints {
		checks = append(checks, check{"constraint " + constraint.String(), constraint.compile()})
	}
	return Checker{checks, r.Features}
}

// Unmet describes the first requirement that a node does not meet, or returns "".
func (c Checker) Unmet(n *Node) string {
	for _, f := range c.features {
		if reason := f.unmet(n); reason != "" {
			return reason
		}
	}
	for _, requirement := range c.checks {
		if !requirement.met(n) {
			return requirement.text
		}
	}
	return ""
}

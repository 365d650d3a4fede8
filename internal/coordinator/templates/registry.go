// Package templates tracks the versions, availability and faults of the templates in use.
package templates

import (
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/step"
)

// Registry tracks the templates that unfinished gangs use.
type Registry struct {
	step *step.Step

	byName map[string]*template
	// faults holds the last reason why Nomad did not start a lane, keyed by template.
	faults map[string]templateFault
}

// New returns an empty registry.
func New(s *step.Step) *Registry {
	return &Registry{step: s, byName: make(map[string]*template), faults: make(map[string]templateFault)}
}

type template struct {
	name string
	// version is the highest version that a submission or a Nomad event has reported, or 0 if it is unknown. Those
	// reports arrive in any order.
	version   uint64
	gangCount int // the number of unfinished gangs that use the template
	hold      templateHold
	park      parkBudget
}

// Parking holds a template's park_memory and gangd_node_memory_percent.
type Parking struct {
	Bytes             int64
	NodeMemoryPercent int
}

// parkBudget is the Parking of one version of a template. It is not part of a gang's
// specification, because it must match the memory of the version that a lane is opened from.
type parkBudget struct {
	version uint64
	parking Parking
}

func (b *parkBudget) update(version uint64, parking Parking) {
	if version >= b.version {
		*b = parkBudget{version, parking}
	}
}

// Retain counts a gang that uses a template.
func (r *Registry) Retain(name string) {
	if r.byName[name] == nil {
		r.byName[name] = &template{name: name}
	}
	r.byName[name].gangCount++
}

// Release undoes Retain. It drops a template when its last gang is released.
func (r *Registry) Release(name string) {
	if tmpl := r.byName[name]; tmpl != nil {
		tmpl.gangCount--
		if tmpl.gangCount == 0 {
			delete(r.byName, name)
		}
	}
}

// Version returns the newest known version of a template, from which all lanes of a new attempt are opened.
// If it is 0, each lane uses the version that is newest when it opens.
func (r *Registry) Version(name string) uint64 {
	if tmpl := r.byName[name]; tmpl != nil {
		return tmpl.version
	}
	return 0
}

func (r *Registry) raiseVersion(tmpl *template, version uint64) {
	if version > tmpl.version {
		tmpl.version = version
		r.step.Lanes.WakeAll() // so that the idle lanes of older versions close
	}
}

// DropVersion discards a version that Nomad no longer has.
func (r *Registry) DropVersion(name string, version uint64) {
	if tmpl := r.byName[name]; tmpl != nil && tmpl.version == version {
		tmpl.version = 0
	}
}

// Read applies the template that was read for a submission.
func (r *Registry) Read(name string, t msg.Template) {
	if tmpl := r.byName[name]; tmpl != nil {
		r.raiseVersion(tmpl, t.Version)
		tmpl.park.update(t.Version, Parking{Bytes: t.ParkBytes, NodeMemoryPercent: t.NodeMemoryPercent})
	}
}

// Parking returns the settings of a version, if they are known.
func (r *Registry) Parking(name string, version uint64) (parking Parking, ok bool) {
	if tmpl := r.byName[name]; tmpl != nil && tmpl.park.version == version {
		return tmpl.park.parking, true
	}
	return Parking{}, false
}

// Names lists the templates in use, sorted.
func (r *Registry) Names() []string { return step.SortedKeys(r.byName) }

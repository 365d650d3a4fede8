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
	parking   Parking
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
	tmpl := r.byName[name]
	if tmpl == nil {
		return
	}
	if tmpl.version == version {
		tmpl.version = 0
	}
	if tmpl.parking.Version == version {
		tmpl.parking = Parking{}
		tmpl.hold.probeAt = r.step.Now()
	}
}

// Read applies the template that was read for a submission.
func (r *Registry) Read(name string, t msg.Template) {
	if tmpl := r.byName[name]; tmpl != nil {
		r.raiseVersion(tmpl, t.Version)
		tmpl.updateParking(Parking{
			Version: t.Version, Bytes: t.ParkBytes, NodeMemoryPercent: t.NodeMemoryPercent,
			memoryMiB: t.Need.MemoryMiB, memoryPerGPUMiB: t.NeedPerGPU.MemoryMiB,
		})
	}
}

// Names lists the templates in use, sorted.
func (r *Registry) Names() []string { return step.SortedKeys(r.byName) }

package coordinator

import "github.com/gangd/gangd/internal/gang"

// References is what garbage collection of the blob store must leave alone.
type References struct {
	// Gangs holds the gangs that have started and not ended.
	Gangs map[gang.ID]bool
	// Uploads holds the keys of the files of gangs that have not ended.
	Uploads map[string]bool
}

// References returns what live gangs need from the blob store.
func (v View) References() References {
	refs := References{Gangs: make(map[gang.ID]bool), Uploads: make(map[string]bool)}
	for _, g := range v.core.gangs.all() {
		if g.rec.State.Terminal() {
			continue
		}
		if g.rec.Attempt > 0 {
			refs.Gangs[g.rec.ID] = true
		}
		if g.spec.Overrides != nil {
			for _, file := range g.spec.Overrides.Files {
				refs.Uploads[file.Key] = true
			}
		}
	}
	return refs
}

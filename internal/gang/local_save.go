package gang

import "slices"

// maxLocalSaves limits the length of Record.Local. A node uploads one save of a gang at a time, and queues one more.
const maxLocalSaves = 3

// LocalSave is the last save of an attempt, during the time in which it is complete on the nodes' disks but not yet
// in the blob store.
type LocalSave struct {
	Saved
	// Nodes are the IDs of the nodes that upload the save, indexed by member.
	Nodes []string `json:"nodes"`
	// MustUpload is true if the gang can resume from the save only once it is uploaded. That is so if the gang is
	// leaving those nodes, or has failed to restore the save from their disks.
	MustUpload bool `json:"must_upload,omitempty"`
}

// Is reports whether l becomes the checkpoint s once it is uploaded.
func (l LocalSave) Is(s Saved) bool { return l.same(s) }

// AddLocalSave records a local save, from which the gang now resumes. It allocates a new slice, because copies of the
// record share the old one.
func (r *Record) AddLocalSave(s LocalSave) {
	r.Local = append([]LocalSave{s}, r.Local...)
	if len(r.Local) > maxLocalSaves {
		r.Local = slices.Delete(r.Local, 1, 2) // keep the oldest, whose upload is furthest along
	}
}

// DropLocalSaves removes the local saves that match.
func (r *Record) DropLocalSaves(match func(LocalSave) bool) {
	r.Local = slices.DeleteFunc(slices.Clone(r.Local), match)
	if len(r.Local) == 0 {
		r.Local = nil
	}
}

package gangs

import (
	"slices"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// LocalSaves returns the saves that the gang's nodes have yet to upload, newest first.
func (g *Gang) LocalSaves() []gang.LocalSave { return g.rec.Local }

// ResumesLocally reports whether the attempt starts from a local save.
func (g *Gang) ResumesLocally() bool {
	return g.resumed != nil && len(g.rec.Local) > 0 && g.rec.Local[0].Is(*g.resumed)
}

// SavedLocally records a save that is whole on the nodes of the current attempt. leaving is true if the gang
// has stopped in order to run on other GPUs.
func (t *Table) SavedLocally(g *Gang, s gang.Saved, leaving bool) {
	t.edit(g).SaveLocally(gang.LocalSave{Saved: s, Nodes: g.nodeIDs(), MustUpload: leaving})
	g.resumableAtHome = false
}

// ForgetLocalSaves drops the local saves that match. A gang that has not begun to run falls back to the newest that remains.
func (t *Table) ForgetLocalSaves(g *Gang, match func(gang.LocalSave) bool) {
	if !slices.ContainsFunc(g.rec.Local, match) {
		return
	}
	g.resumableAtHome = g.resumableAtHome && !match(g.rec.Local[0])
	r := t.edit(g)
	r.ForgetLocal(match)
	r.ReinstateRejected()
	if g.canChooseCheckpoint() {
		g.resume()
	}
}

// LocalSaveCommitted turns a local save into a checkpoint.
func (t *Table) LocalSaveCommitted(g *Gang, s gang.Saved) {
	t.Committed(g, s)
	r := t.edit(g)
	r.ForgetLocal(func(l gang.LocalSave) bool { return l.Is(s) }) // Committed ignores one that is obsolete
	r.ReinstateRejected()
}

// ResumableAtHome records that the gang can resume from its newest local save on the nodes that have it, and
// reports whether that is news. The nodes repeat it to a new leader.
func (t *Table) ResumableAtHome(g *Gang) bool {
	isNews := !g.resumableAtHome
	g.resumableAtHome = true
	return isNews
}

// AwaitUpload makes the gang wait until its newest local save is in the blob store.
func (t *Table) AwaitUpload(g *Gang) {
	r := t.edit(g)
	r.Local = slices.Clone(r.Local) // copies of the record share it
	r.Local[0].MustUpload = true
}

// home returns the nodes that have the files of the gang's checkpoint, by member, and whether it can start elsewhere.
func (g *Gang) home() ([]string, scheduler.Upload) {
	if len(g.rec.Local) == 0 {
		return g.rec.Home, scheduler.UploadDone
	}
	save := g.rec.Local[0]
	if g.resumableAtHome && !save.MustUpload {
		return save.Nodes, scheduler.UploadAtHome
	}
	return save.Nodes, scheduler.UploadAwaited
}

// noteHome follows the end of an attempt. If that has run, its nodes keep copies of its checkpoint directories.
func (t *Table) noteHome(g *Gang) {
	if s := g.rec.Newest(); s != nil && s.Evidence != "" && g.rec.Times.Started != 0 {
		t.edit(g).Home = g.nodeIDs()
	}
}

func (g *Gang) nodeIDs() (ids []string) {
	for _, m := range g.rec.Members {
		ids = append(ids, m.Node)
	}
	return ids
}

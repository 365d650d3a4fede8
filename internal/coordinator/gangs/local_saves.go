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

// RecordLocalSave records a save that is complete on the nodes of the current attempt. leaving is true if the gang has
// stopped in order to run on other GPUs.
func (t *Table) RecordLocalSave(g *Gang, s gang.Saved, leaving bool) {
	t.edit(g).AddLocalSave(gang.LocalSave{Saved: s, Nodes: g.nodeIDs(), MustUpload: leaving})
	g.resumableAtHome = false
}

// DropLocalSaves drops the local saves that match. A gang that has not started to run falls back to the newest
// remaining checkpoint.
func (t *Table) DropLocalSaves(g *Gang, match func(gang.LocalSave) bool) {
	if !slices.ContainsFunc(g.rec.Local, match) {
		return
	}
	g.resumableAtHome = g.resumableAtHome && !match(g.rec.Local[0])
	r := t.edit(g)
	r.DropLocalSaves(match)
	r.ReinstateRejected()
	if g.canChooseCheckpoint() {
		g.resumeFromNewest()
	}
}

// MarkLocalSaveCommitted turns a local save into a checkpoint.
func (t *Table) MarkLocalSaveCommitted(g *Gang, s gang.Saved) {
	t.AddCommittedCheckpoints(g, s)
	r := t.edit(g)
	r.DropLocalSaves(func(l gang.LocalSave) bool { return l.Is(s) }) // AddCommittedCheckpoints leaves the local save in place if it is obsolete
	r.ReinstateRejected()
}

// MarkResumableLocally records that the gang can resume from its newest local save on the nodes that hold it, and reports
// whether that is a change. It is not stored, because the nodes report it again to a new leader.
func (t *Table) MarkResumableLocally(g *Gang) bool {
	changed := !g.resumableAtHome
	g.resumableAtHome = true
	return changed
}

// RequireUpload makes the gang wait until its newest local save is in the blob store.
func (t *Table) RequireUpload(g *Gang) {
	r := t.edit(g)
	r.Local = slices.Clone(r.Local) // copy first, because copies of the record share the slice
	r.Local[0].MustUpload = true
}

// checkpointLocation returns the nodes that hold the files of the gang's checkpoint, indexed by member. It also
// returns the state of the upload, which determines whether the gang can start on other nodes.
func (g *Gang) checkpointLocation() ([]string, scheduler.Upload) {
	if len(g.rec.Local) == 0 {
		return g.rec.Home, scheduler.UploadDone
	}
	save := g.rec.Local[0]
	if g.resumableAtHome && !save.MustUpload {
		return save.Nodes, scheduler.UploadAtHome
	}
	return save.Nodes, scheduler.UploadAwaited
}

// recordHome records the nodes of an attempt that has ended. If the attempt has run, they keep copies of its
// checkpoint directories.
func (t *Table) recordHome(g *Gang) {
	if s := g.rec.NewestCheckpoint(); s != nil && s.Evidence != "" && g.rec.Times.Started != 0 {
		t.edit(g).Home = g.nodeIDs()
	}
}

func (g *Gang) nodeIDs() (ids []string) {
	for _, m := range g.rec.Members {
		ids = append(ids, m.Node)
	}
	return ids
}

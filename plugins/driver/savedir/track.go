package savedir

import (
	"io/fs"

	"github.com/gangd/gangd/internal/store/checkpoint"
	"github.com/gangd/gangd/plugins/driver/process"
)

// Track starts to track the directory of a rank, in the state in which Restore has left it. pooled is true if the
// plan's contents are in this gang's pool. It is false if they are in the pool of another gang, from which this one
// resumes.
func (m Member) Track(rank int, parent fs.FS, p Plan, pooled bool) (*Dir, error) {
	files, err := list(parent, false)
	if err != nil {
		return nil, err
	}
	d := &Dir{
		Rank:           rank,
		files:          parent,
		ranks:          m.ranksPerDir(),
		settings:       m.Settings,
		choseMerged:    m.ChoseMerged,
		history:        p.histories[rank],
		clock:          1,
		settled:        true,
		entries:        make(map[string]*entry, len(files)),
		removed:        checkpoint.Removals{},
		shared:         make(map[process.FileID]sharedFile),
		series:         make(map[string]*series),
		latestContents: make(map[checkpoint.Content]bool),
	}
	if m.Settings.SharedDir != "" && m.First == 0 { // this member reports the markers of all members
		d.ranks = m.World
	}
	// A path that is not in the plan is either the parent of a planned path, or on a shared file system.
	for name, v := range files {
		d.entries[name] = &entry{version: v, seenAt: 1, origin: inherited}
		if v.mode.IsDir() {
			d.entries[name].origin = borrowed
		}
	}
	d.digests = d.restoredDigests(p.placements[rank])
	for _, placed := range p.placements[rank] {
		if err := d.trackRestored(placed, pooled); err != nil {
			return nil, err
		}
	}
	d.restoreHistories(d.history.series, p.placements[rank])
	return d, nil
}

// trackRestored adds the checkpoint's information about a path to its entry.
func (d *Dir) trackRestored(placed placement, pooled bool) error {
	e := d.entries[placed.Path]
	if e == nil {
		return nil
	}
	e.origin = placed.origin
	e.seenAt = placed.Seen
	d.clock = max(d.clock, e.seenAt)
	if !e.savedHere() && !d.isMarker(placed.Path) {
		e.copyOf = d.digests[placed.Path]
	}
	if pooled && placed.Attempt != 0 {
		e.content = placed.Content
		d.latestContents[placed.Content] = true
	}
	if placed.shared {
		return d.trackShared(placed.Path)
	}
	return nil
}

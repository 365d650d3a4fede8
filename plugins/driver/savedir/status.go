package savedir

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/saves"
)

const noNewFile = "no new file in GANGD_CHECKPOINT_DIR"

// Status is the progress of a save on one member.
type Status struct {
	// Waiting is the reason why the save is incomplete, regardless of what the other members report.
	Waiting string
	Written bool
	// Idle is true if no save has begun and none is expected. Unanswered is true if no file has changed since the signal.
	Idle, Unanswered bool
	// Evidence is a saves.Report in JSON.
	Evidence string
	// SettledAt is when the directories settled. Version changes whenever the program writes.
	SettledAt time.Time
	Version   int64
	// Warning is the reason why a resume may be incomplete.
	Warning string
}

// Query holds the information about the order and the processes that Status needs.
type Query struct {
	// Due is true if the program may still respond to the signal.
	Due bool
	// Exited reports whether the ranks of a directory have exited.
	Exited func(*Dir) bool
	// Ended and Finished are as in saves.Report.
	Ended    int64
	Finished bool
}

// Status returns the progress of the save. Call it only if BusyReason returns "".
func (n *Node) Status(q Query) Status {
	s := Status{Idle: !q.Due, Unanswered: true}
	layout := n.Settings.Layout
	// Every directory must get a new file if the layout says so, or if any directory but the first has one.
	allWrite := layout == gang.LayoutPerRank || layout == gang.LayoutAuto && slices.ContainsFunc(n.Dirs[1:], (*Dir).Written)
	for _, d := range n.Dirs {
		if d.ChangedSinceRequest() {
			s.Unanswered = false
		}
		if (q.Exited(d) || !q.Due) && !d.Written() {
			d.WithdrawRequest() // the program may have saved on its own, or responded to a peer's signal before it got this member's
		}
		written := d.completedFiles()
		changed := d.changedSince(d.baselineBurst)
		if len(written) > 0 {
			s.Written = true
		}
		if len(written) > 0 || slices.ContainsFunc(changed, isPartial) {
			s.Idle = false
		}
		waiting := cmp.Or(d.missingMarkers(), d.missingMetadata(written), d.unrenamedFolder(changed))
		if len(written) == 0 && allWrite {
			waiting = cmp.Or(waiting, noNewFile)
		}
		if waiting != "" && s.Waiting == "" {
			s.Waiting = fmt.Sprintf("rank %d: %s", d.Rank, waiting)
		}
		if d.Version() > max(1, s.Version) {
			s.SettledAt = d.SettledAt()
		}
		s.Version = max(s.Version, d.Version())
		s.Warning = cmp.Or(s.Warning, d.Warning())
	}
	s.Evidence = string(gang.Encode(n.report(q, s)))
	return s
}

// report returns the evidence that goes with a status.
func (n *Node) report(q Query, s Status) saves.Report {
	r := saves.Report{Settle: n.Settings.Settle, Marker: n.Settings.Marker, Started: n.Started.UnixMilli(), Ended: q.Ended, Finished: q.Finished}
	if !s.SettledAt.IsZero() {
		r.Changed = s.SettledAt.Add(-n.Settings.Settle).UnixMilli()
	}
	if !n.signalledAt.IsZero() {
		r.Signalled = n.signalledAt.UnixMilli()
		r.Answered = !s.Unanswered
		r.Declined = !q.Due
	}
	for _, d := range n.Dirs {
		changed := d.changedSince(d.baselineBurst)
		if i := slices.IndexFunc(changed, d.mayBeRenamed); i >= 0 {
			r.Temporary = shorten(changed[i])
		}
		if d.series[markerKind] == nil || n.mayHaveMoreWorkers(d) {
			r.Unmarked = true
		}
	}
	if n.reportsSeries() {
		r.Series = n.summarize()
	}
	return r
}

// missingMetadata returns a message if torch.distributed.checkpoint has not yet written its metadata file, which acts
// as a marker. Otherwise it returns "".
func (d *Dir) missingMetadata(written []string) string {
	newestData := ""
	for _, name := range written {
		if path.Ext(name) == dcpData && (newestData == "" || d.entries[name].burst >= d.entries[newestData].burst) {
			newestData = name
		}
	}
	finalizes := func(name string) bool {
		return path.Ext(name) == dcpMetadata && path.Dir(name) == path.Dir(newestData) && d.entries[name].burst >= d.entries[newestData].burst
	}
	if d.Rank == 0 && newestData != "" && !slices.ContainsFunc(written, finalizes) {
		return path.Join(path.Dir(newestData), dcpMetadata) + " has not been written"
	}
	return ""
}

// unrenamedFolder returns a message if the program seems to expect rank 0 to see and rename the files of all nodes, or "".
func (d *Dir) unrenamedFolder(changed []string) string {
	i := slices.IndexFunc(changed, isPartial)
	if i < 0 || !isPartial(path.Dir(changed[i])) || d.Rank == 0 || d.settings.Layout != gang.LayoutMerged || d.Written() {
		return ""
	}
	return path.Dir(changed[i]) + " has not been renamed on this node; if rank 0 renames it, the template needs a checkpoint_dir"
}

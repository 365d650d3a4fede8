package gangs

import (
	"cmp"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
)

// AddResult stores a member's result immediately, because its lane may be gone before the gang finishes.
func (t *Table) AddResult(g *Gang, member int, in msg.KeeperResult) {
	t.addFinalPart(g, member, in)
	switch {
	case in.Artifact == nil:
	case in.Artifact.ContentType == gang.DirectoryType && (g.rec.Artifact == nil || g.rec.Outputs != nil):
		r := t.edit(g)
		r.Thumbnail = cmp.Or(in.Thumbnail, r.Thumbnail)
		o := gang.OutputOf(member, *in.Artifact)
		o.Warning = step.Clip(in.Warning)
		o.Incomplete = in.Incomplete
		r.AddKeeperOutput(o)
	case g.rec.Artifact != nil && g.rec.Artifact.SHA256 != in.Artifact.SHA256:
		t.step.Log("multiple members produced an artifact; keeping the first", "gang", g.rec.ID, "lane", in.Lane)
	default:
		r := t.edit(g)
		r.Artifact = in.Artifact
		r.Thumbnail = in.Thumbnail
	}
}

// RecordProgramSuccess records that a member's ordinary program has succeeded. The success counts even if the attempt
// is being stopped.
func (t *Table) RecordProgramSuccess(g *Gang, member int, in msg.KeeperResult) {
	if slices.Contains(g.rec.Exited, member) || g.rec.State == gang.Finishing || !g.rec.State.Placed() {
		return
	}
	t.addFinalPart(g, member, in)
	t.noticeSeparateCopies(g, member, in.IndependentFiles)
	r := t.edit(g)
	r.Exited = append(slices.Clone(r.Exited), member) // copy first, because copies of the record share the slice
	if in.Uploading {
		r.Uploading = append(slices.Clone(r.Uploading), member)
	}
}

// Restarting reports whether the attempt is being stopped, and another may follow.
func (g *Gang) Restarting() bool {
	return g.rec.State == gang.Preempting || g.rec.State == gang.Recovering
}

// SucceededDespiteStop reports whether the programs that decide the gang's outcome had succeeded before a stop reached them.
func (g *Gang) SucceededDespiteStop() bool {
	a := g.rec.EndedAttempt()
	all := len(g.rec.Exited) > 0 && len(g.rec.Exited) == len(g.rec.Members)
	ended := all || g.spec.EndWithMemberZero && slices.Contains(g.rec.Exited, 0)
	return g.Restarting() && ended && (a == nil || a.WrongFrom == 0)
}

// maxOutputWarning limits the warnings in a record, in bytes. The newest come first.
const maxOutputWarning = 1 << 10

// WarnOfOutput adds a warning about the gang's output to its record, where it stays after the gang has ended.
// Duplicates are ignored.
func (t *Table) WarnOfOutput(g *Gang, warning string) {
	warning = step.Clip(warning)
	if !strings.Contains(g.rec.OutputWarning, warning) {
		t.edit(g).OutputWarning = step.Elide(strings.TrimSuffix(warning+"; "+g.rec.OutputWarning, "; "), maxOutputWarning)
		t.step.Notify(g.rec.ID)
	}
}

// AddNotice records a notice for the gang's submitter. Each attempt repeats its notices, so
// duplicates are ignored.
func (t *Table) AddNotice(g *Gang, code gang.NoticeCode, message string) {
	notice := gang.Notice{Code: code, Message: step.Elide(message, gang.MaxNoticeBytes)}
	if len(g.rec.Notices) >= gang.MaxNotices || slices.Contains(g.rec.Notices, notice) {
		return
	}
	t.edit(g).Notices = append(slices.Clip(g.rec.Notices), notice)
	t.step.Notify(g.rec.ID)
}

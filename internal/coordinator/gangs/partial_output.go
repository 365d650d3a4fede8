package gangs

import (
	"path"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
)

// ExpectPartial records that a member's node is uploading the partial output of an attempt.
func (t *Table) ExpectPartial(run msg.Run, member int) {
	t.addPartial(t.OfRun(run), gang.PartialMember{OutputPart: gang.OutputPart{Member: member}, Ended: gang.Millis(t.step.Now())})
}

// KeepAsPartial keeps the result of a member whose attempt has been stopped. result may be nil.
func (t *Table) KeepAsPartial(run msg.Run, member int, result *gang.Artifact, warning string) {
	if result == nil {
		return
	}
	part := gang.OutputPart{Member: member, Key: result.Key, SHA256: result.SHA256, Bytes: result.Bytes}
	if result.ContentType != gang.DirectoryType {
		part.File = "result" + path.Ext(result.Key)
	}
	t.addPartial(t.OfRun(run), gang.PartialMember{OutputPart: part, Warning: step.Clip(warning)})
}

func (t *Table) addPartial(g *Gang, p gang.PartialMember) {
	if g != nil && g.spec.Video == "" && g.rec.State != gang.Finishing && !g.rec.State.Terminal() {
		p.Attempt = g.rec.Attempt
		t.edit(g).AddPartial(p)
	}
}

// withdrawResult turns the results that members have stored into partial output, which dependent gangs do not receive.
func (t *Table) withdrawResult(g *Gang) {
	r := t.edit(g)
	for _, o := range r.Outputs {
		t.KeepAsPartial(g.Run(), o.Member, o.Artifact(r.ID), o.Warning)
	}
	if len(r.Outputs) == 0 {
		t.KeepAsPartial(g.Run(), 0, r.Artifact, "")
	}
	r.Artifact = nil
	r.Thumbnail = nil
	r.Outputs = nil
	r.Final = nil
	r.MoreOutput = false
}

// DiscardExits clears the successful exits of an attempt that did not succeed as a whole. The files of those members
// become partial output.
func (t *Table) DiscardExits(g *Gang) {
	r := t.edit(g)
	for _, member := range r.Uploading {
		t.ExpectPartial(g.Run(), member)
	}
	r.Exited = nil
	r.Uploading = nil
	r.FinalMembers = nil
}

// WithdrawSuccess clears the members' successful exits. Call it before failing a finishing gang whose files are lost.
func (t *Table) WithdrawSuccess(g *Gang) {
	r := t.edit(g)
	r.Exited = nil
	r.Uploading = nil
}

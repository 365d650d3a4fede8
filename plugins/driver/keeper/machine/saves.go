package machine

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
)

// maxUploads limits the shards of each rank that wait for upload. gangd orders only one save at a time.
const maxUploads = 32

// shardSet holds the uploaded shards of one step.
type shardSet struct {
	step   int
	shards []*linkpb.Shard // indexed by local rank
}

// saves tracks the checkpoints of one run.
type saves struct {
	out   *outbox
	order *linkpb.Run
	ranks int

	// heldAt is the step at which the leader has ordered the ranks to wait after saving, or 0.
	heldAt int
	// pending is the step that is being saved, or nil.
	pending *shardSet
	// ownShards holds the newest shards of member 0. That member does not report its shards to gangd, because it
	// writes the manifest itself.
	ownShards *shardSet
	// uploads counts the shards and manifests that are being uploaded. The run must not end before these uploads do,
	// because gangd then removes its files from the blob store.
	uploads int
	// response is the latest report on a save. It is sent again if the order is repeated.
	response *linkpb.KeeperReport
	// committed is the report of the newest checkpoint that was committed here.
	committed *linkpb.KeeperReport
	// lastError is the error message of the latest failed upload.
	lastError string
}

// request forwards an order to save to resident ranks.
func (s *saves) request(order *linkpb.Save) {
	step := order.GetAtStep()
	s.heldAt = 0
	if order.GetHold() {
		s.heldAt = int(step)
	}
	s.out.do(RequestCheckpoint{runner.CheckpointOrder{Attempt: AttemptOf(s.order), AtStep: int(step), Hold: order.GetHold()}})

	// Ranks do not save a step twice, and the first response may have been lost when a stream failed.
	if cmp.Or(s.response.GetSaved().GetStep(), s.response.GetCommitted().GetStep()) == step {
		s.repeatResponse()
	}
}

func (s *saves) holdsRanks() bool { return s.heldAt != 0 }

// releaseHold lets the ranks continue if the leader that ordered them to wait is gone.
func (s *saves) releaseHold() {
	if s.holdsRanks() {
		s.out.do(RequestCheckpoint{runner.CheckpointOrder{Attempt: AttemptOf(s.order), AtStep: s.heldAt}})
		s.heldAt = 0
	}
}

func (s *saves) begin(step int) {
	s.cancelUploads() // the uploads of an abandoned step would delay this one
	s.pending = &shardSet{step: step, shards: make([]*linkpb.Shard, s.ranks)}
}

func (s *saves) isPending() bool { return s.pending != nil }

func (s *saves) awaits(step int) bool { return s.pending != nil && s.pending.step == step }

// upload starts the upload of a shard that a resident rank has written. It fails if too many shards are waiting.
func (s *saves) upload(local int, shard runner.Checkpoint) error {
	if s.pending == nil || s.pending.step < shard.I {
		s.begin(shard.I)
	}
	if s.uploads >= maxUploads*s.ranks {
		return fmt.Errorf("%w: too many unrequested checkpoints: %d shards are waiting for upload", runner.ErrProtocol, s.uploads)
	}
	s.uploads++
	s.out.do(Upload{Run: s.order, Local: local, Shard: shard})
	return nil
}

// collect starts a save with protocol "none".
func (s *saves) collect(action Collect) {
	s.begin(action.Step)
	s.response = nil
	s.uploads += s.ranks
	s.out.do(action)
}

func (s *saves) isUploading() bool { return s.uploads > 0 }

// recordUploadEnd records the end of a shard's or a manifest's upload, whether or not it succeeded.
func (s *saves) recordUploadEnd() { s.uploads-- }

// cancelUploads cancels the uploads of shards that will not become a checkpoint.
func (s *saves) cancelUploads() {
	if s.isUploading() {
		s.out.do(CancelUploads{})
	}
}

// addShard records an uploaded shard, and reports whether the shards of all ranks are now durable.
func (s *saves) addShard(local int, shard *linkpb.Shard) bool {
	s.pending.shards[local] = shard
	return !slices.Contains(s.pending.shards, nil)
}

// succeed reports the pending save as uploaded. Member 0 leaves its shards out of the report, and adds them to the
// manifest later.
func (s *saves) succeed(modelDigest string) {
	saved := &linkpb.ShardsSaved{
		Gang:        s.order.GetGang(),
		Attempt:     s.order.GetAttempt(),
		Step:        uint32(s.pending.step),
		ModelDigest: Clip(modelDigest, MaxNameBytes),
	}
	if s.order.GetMember() == 0 { // member 0 adds its shards to the manifest itself
		s.ownShards = s.pending
	} else {
		saved.Shards = s.pending.shards
	}
	s.end(&linkpb.KeeperReport{Report: &linkpb.KeeperReport_Saved{Saved: saved}})
}

// succeedLocally reports the pending save as complete on the node's disk.
func (s *saves) succeedLocally() {
	saved := &linkpb.ShardsSaved{Gang: s.order.GetGang(), Attempt: s.order.GetAttempt(), Step: uint32(s.pending.step), Local: true}
	s.end(&linkpb.KeeperReport{Report: &linkpb.KeeperReport_Saved{Saved: saved}})
}

// fail reports the pending save as failed.
func (s *saves) fail(err error) {
	step := s.pending.step
	if message := err.Error(); message != s.lastError { // a repeated error is not emitted, because Nomad shows few events
		s.out.emit("Gang %s attempt %d: failed to save step %d: %s", s.order.GetGang(), s.order.GetAttempt(), step, message)
		s.lastError = message
	}
	s.end(s.committedReport(uint32(step), err))
}

// miss reports that the order for the pending save came too late.
func (s *saves) miss() { s.end(s.missedReport(s.pending.step)) }

func (s *saves) end(report *linkpb.KeeperReport) {
	s.respondWith(report)
	s.pending = nil
}

func (s *saves) respondWith(report *linkpb.KeeperReport) {
	s.response = report
	s.out.send(report)
}

func (s *saves) repeatResponse() {
	if s.response != nil {
		s.out.send(s.response)
	}
}

// commit writes the manifest that makes the shards of all members a checkpoint.
func (s *saves) commit(order *linkpb.Commit) {
	step := order.GetStep()
	var own []*linkpb.Shard
	if s.ownShards != nil && s.ownShards.step == int(step) {
		own = s.ownShards.shards
	} else if order.GetAddOwn() {
		s.out.send(s.committedReport(step, fmt.Errorf("the shards of step %d are no longer known", step)))
		return
	}
	s.uploads++
	s.out.do(Commit{Run: s.order, Order: order, Own: own})
}

func (s *saves) recordCommitEnd(step uint32, err error) {
	report := s.committedReport(step, err)
	if err == nil {
		s.committed = report
	}
	s.out.send(report)
	s.recordUploadEnd()
}

func (s *saves) replay() []*linkpb.KeeperReport {
	if s.committed == nil {
		return nil
	}
	return []*linkpb.KeeperReport{s.committed}
}

// missedReport returns the report that it is too late to save any step up to done.
func (s *saves) missedReport(done int) *linkpb.KeeperReport {
	missed := &linkpb.SaveMissed{Gang: s.order.GetGang(), Attempt: s.order.GetAttempt(), Done: uint32(done)}
	return &linkpb.KeeperReport{Report: &linkpb.KeeperReport_Missed{Missed: missed}}
}

// committedReport returns the report on whether a checkpoint of the step was committed.
func (s *saves) committedReport(step uint32, err error) *linkpb.KeeperReport {
	committed := &linkpb.CheckpointCommitted{Gang: s.order.GetGang(), Attempt: s.order.GetAttempt(), Step: step}
	if err != nil {
		committed.Error = Clip(err.Error(), MaxMessageBytes)
	}
	return &linkpb.KeeperReport{Report: &linkpb.KeeperReport_Committed{Committed: committed}}
}

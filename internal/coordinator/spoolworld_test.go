package coordinator

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

// simSpool holds a node's uploads and exit records of ordinary programs.
type simSpool struct {
	uploads []msg.PendingUpload
	exits   []msg.RecordedExit
}

type simDelivery struct {
	run    msg.Run
	member int
}

// programWorld returns a world that runs an ordinary program with the given number of members, one on each node. The
// program ends only when the test makes it exit.
func programWorld(t *testing.T, nodes, members int) (*world, gang.ID, []*simKeeper) {
	w := endlessWorld(t, nodes)
	w.noProtocol = true
	spec := simSpec(8*members, 8)
	spec.Tier = "background"
	spec.LostAfter = 2 * time.Minute
	spec.InfraRetries = 3
	spec.NoProgramRetry = true
	id, keepers := w.startGang(2, spec)
	return w, id, keepers
}

// findDeliveries simulates the agent's check for uploads before it writes a manifest.
func (w *world) findDeliveries(m *msg.Manifest) error {
	for _, member := range m.Uploading {
		if w.storeDown {
			return errors.New("the store is unavailable")
		}
		if !slices.Contains(w.delivered, simDelivery{msg.Run{Gang: m.Gang, Attempt: m.Attempt}, member}) {
			return msg.ErrNotUploaded
		}
		m.Outputs = append(m.Outputs, gang.Output{Member: member, SHA256: fmt.Sprint(member), Pieces: true})
		m.Artifact = m.Outputs[0].Artifact(m.Gang)
	}
	return nil
}

// exit ends a keeper's program and hands its files to the node. It returns the keeper's last reports.
func (w *world) exit(k *simKeeper, code int) []msg.Input {
	k.node.spool.uploads = append(k.node.spool.uploads, msg.PendingUpload{Gang: k.run.Gang, Attempt: k.run.Attempt})
	ended := msg.KeeperEnded{Keeper: k.id(), Run: k.run, Outcome: msg.OutcomeSucceeded, Closing: true, Uploading: true}
	if code == 0 {
		return []msg.Input{msg.KeeperResult{Keeper: k.id(), Run: k.run, Exited: true, Uploading: true}, ended}
	}
	ended.Outcome = msg.OutcomeCancelled
	return []msg.Input{exitOf(k, code), ended}
}

// exitAndReport ends a program, whose keeper sends its last reports.
func (w *world) exitAndReport(k *simKeeper, code int) {
	for _, report := range w.exit(k, code) {
		w.send(report)
	}
	w.endKeeper(k, msg.KeeperClosed{Keeper: k.id()})
	w.reportHost(k.node)
}

// exitUnreported ends a program whose keeper can only record its last reports on the node. It returns Nomad's report,
// which is not sent.
func (w *world) exitUnreported(k *simKeeper, code int) msg.Input {
	w.now = w.now.Add(time.Millisecond)
	exit := msg.RecordedExit{Lane: k.lane}
	if code != 0 {
		exit.FailedAt = w.now
	}
	for _, report := range slices.Concat(k.replay, w.exit(k, code)) {
		exit.Reports = append(exit.Reports, report)
	}
	k.node.spool.exits = append(k.node.spool.exits, exit)
	delete(w.keepers, k.lane)
	job := w.jobs[k.job].view(k.job)
	job.Ended = true
	job.Failed = code != 0
	return msg.LaneJobChanged{Job: job}
}

// upload ends the upload of a member's files.
func (w *world) upload(k *simKeeper, run msg.Run) {
	w.delivered = append(w.delivered, simDelivery{run, k.firstRank / len(k.uuids)})
	ofRun := func(u msg.PendingUpload) bool { return u.Gang == run.Gang && u.Attempt == run.Attempt }
	k.node.spool.uploads = slices.DeleteFunc(slices.Clone(k.node.spool.uploads), ofRun)
	w.reportHost(k.node)
}

// flush delivers all messages and performs all calls, while no keeper works and no time passes.
func (w *world) flush() {
	for len(w.inbox)+len(w.calls) > 0 {
		for _, key := range slices.Sorted(maps.Keys(w.calls)) {
			w.call(key)
		}
		mail := w.inbox
		w.inbox = make(map[string][]msg.Input)
		for _, source := range slices.Sorted(maps.Keys(mail)) {
			for _, in := range mail[source] {
				w.send(in)
			}
		}
	}
}

// runWithReports advances time by d, while the reachable nodes repeat their reports.
func (w *world) runWithReports(d time.Duration) {
	for second := range d / time.Second {
		for _, n := range w.nodes {
			if second%20 == 0 && !n.silent {
				w.reportHost(n)
			}
		}
		w.flush()
		w.wait(time.Second)
	}
	w.flush()
}

func (w *world) wantAttempt(id gang.ID, state gang.State, attempt int) {
	w.t.Helper()
	if g := w.core.gangs.Get(id); g.State() != state || g.Attempt() != attempt {
		w.t.Fatalf("the gang is %s in attempt %d (%s), want %s in %d\n%s", g.State(), g.Attempt(), g.Why(), state, attempt, w.traceTail())
	}
}

// wantOwnExit waits for a gang to end, and checks that it ended as an undisturbed program with this exit code would.
func (w *world) wantOwnExit(id gang.ID, keepers []*simKeeper, code int) {
	w.t.Helper()
	w.runWithReports(10 * time.Second)
	state := gang.Failed
	party := gang.PartyGang
	if code == 0 {
		state = gang.Succeeded
		party = ""
		w.wantAttempt(id, gang.Finishing, 1)
		for _, k := range keepers {
			w.upload(k, k.run)
		}
		w.runWithReports(10 * time.Second)
	}
	w.wantAttempt(id, state, 1)
	r := w.core.gangs.Get(id).Record()
	a := r.Attempts[0]
	if a.ExitCode != code || a.Party != party || a.Cause != "" || len(r.Avoid) > 0 || code == 0 && (a.Why != "" || r.Failures > 0) {
		w.t.Errorf("want only exit code %d, but the gang avoids %v after %d failures: %+v", code, r.Avoid, r.Failures, a)
	}
}

package e2e

import (
	"fmt"
	"slices"
	"strings"
	"syscall"

	"github.com/gangd/gangd/gangd/client"
)

// resumeUndisturbed checks that the preemptor starts during the upload, and that only the sharded gang waits for the upload.
func (f *saveFaults) resumeUndisturbed(string) {
	f.endPreemptor()
	f.awaitResumed(f.perRank)
	if !f.isUploading(f.perRank.id) {
		f.t.Errorf("%s resumed only after its upload", f.perRank.id)
	}
	if s := f.status(f.sharded.id); f.isUploading(f.sharded.id) && s.Code != client.WaitUploading {
		f.t.Errorf("want a wait for the upload: %s", describeGang(s))
	}
}

func (f *saveFaults) preemptAgain(string) {
	f.endPreemptor()
	f.awaitResumed(f.perRank)
	f.attempts[f.perRank.id] = f.perRank.last("start").Attempt
	f.submitPreemptor()
	f.endPreemptor()
}

// pauseAndDownload pauses the gang that has resumed, holds the other, and requires that each one's download has its last save.
func (f *saveFaults) pauseAndDownload(string) {
	f.run("gangd", "hold", string(f.sharded.id))
	f.cancel(f.preemptor)
	f.awaitResumed(f.perRank)
	f.run("gangd", "pause", string(f.perRank.id))
	for _, g := range f.savers() {
		dir := f.t.TempDir()
		f.run("gangd", "download", "-checkpoint", string(g.id), dir)
		saved := g.last("saved")
		header := fmt.Sprintf("[%d, %d, ", saved.Attempt, saved.Step)
		files := f.listFiles(dir)
		if len(files) < 4 {
			f.t.Errorf("the download of %s has only %v", g.id, files)
		}
		for path := range files {
			if content := f.readText(path); !strings.HasPrefix(content, header) {
				f.t.Errorf("%s begins with %.20q, want %q", path, content, header)
			}
		}
		f.run("gangd", "release", string(g.id))
	}
}

// drainNode powers the node off as soon as its drain is complete, as an autoscaler would.
func (f *saveFaults) drainNode(node string) {
	id := f.nomadNode(node).ID
	f.awaitUploadHold(id)
	f.run("nomad", "node", "drain", "-enable", "-detach", "-deadline", "10m", "-yes", id)
	f.cancel(f.preemptor)
	f.eventually(recoveryTimeout, "the drain completes", func() string {
		return missingUnless(f.nomadNode(node).DrainStrategy == nil, "%s is still draining", node)
	})
	f.replaceNode(node)
}

// replaceNode powers a node off, and lets the gangs use the spare one. Once they have resumed, the node returns as the spare.
func (f *saveFaults) replaceNode(node string) {
	f.powerOff(node)
	f.cancel(f.preemptor)
	f.setEligible([]string{f.nodes.spare}, true)
	f.awaitSettled()

	f.nodes.active[slices.Index(f.nodes.active, node)] = f.nodes.spare
	f.nodes.spare = node
	_, err := f.nomad.Nodes().ToggleEligibility(f.nomadNode(node).ID, true, nil)
	must(f.t, err)
	f.powerOn(node)
	f.setEligible([]string{node}, false)
}

func (f *saveFaults) rebootNode(node string) {
	f.powerOff(node)
	f.powerOn(node)
	f.endPreemptor()
}

func (f *saveFaults) crashDriver(node string) {
	f.killDriver(node)
	f.endPreemptor()
}

func (f *saveFaults) crashKeepers(node string) {
	onNode := pids(f.processesOf(node))
	for _, keeper := range f.keepers() {
		if slices.Contains(onNode, keeper.pid) {
			_ = syscall.Kill(keeper.pid, syscall.SIGKILL) // its lane may have just closed
		}
	}
	f.endPreemptor()
}

func (f *saveFaults) crashLeader(string) {
	f.replaceLeader()
	f.endPreemptor()
}

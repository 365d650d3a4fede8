package e2e

import (
	"fmt"
	"slices"
	"strings"
	"syscall"

	"github.com/gangd/gangd/gangd/client"
)

// resumeUndisturbed checks that the preemptor starts during the upload, and that only the sharded gang waits for the upload.
func (x *saveFaults) resumeUndisturbed(string) {
	x.endPreemptor()
	x.awaitResumed(x.home)
	if !x.isUploading(x.home.id) {
		x.t.Errorf("%s resumed only after its upload", x.home.id)
	}
	if s := x.status(x.sharded.id); x.isUploading(x.sharded.id) && s.Code != client.WaitUploading {
		x.t.Errorf("want a wait for the upload: %s", describe(s))
	}
}

func (x *saveFaults) preemptAgain(string) {
	x.endPreemptor()
	x.awaitResumed(x.home)
	x.attempts[x.home.id] = x.home.last("start").Attempt
	x.submitPreemptor()
	x.endPreemptor()
}

// pauseAndDownload pauses the gang that has resumed, holds the other, and requires that each one's download has its last save.
func (x *saveFaults) pauseAndDownload(string) {
	x.run("gangd", "hold", string(x.sharded.id))
	x.cancel(x.preemptor)
	x.awaitResumed(x.home)
	x.run("gangd", "pause", string(x.home.id))
	for _, g := range x.savers() {
		dir := x.t.TempDir()
		x.run("gangd", "download", "-checkpoint", string(g.id), dir)
		saved := g.last("saved")
		header := fmt.Sprintf("[%d, %d, ", saved.Attempt, saved.Step)
		files := x.listFiles(dir)
		if len(files) < 4 {
			x.t.Errorf("the download of %s has only %v", g.id, files)
		}
		for path := range files {
			if content := x.readText(path); !strings.HasPrefix(content, header) {
				x.t.Errorf("%s begins with %.20q, want %q", path, content, header)
			}
		}
		x.run("gangd", "release", string(g.id))
	}
}

// drainNode powers the node off as soon as its drain is complete, as an autoscaler would.
func (x *saveFaults) drainNode(node string) {
	id := x.nomadNode(node).ID
	x.awaitUploadHold(id)
	x.run("nomad", "node", "drain", "-enable", "-detach", "-deadline", "10m", "-yes", id)
	x.cancel(x.preemptor)
	x.eventually(recoveryTimeout, "the drain completes", func() string {
		return missingUnless(x.nomadNode(node).DrainStrategy == nil, "%s is still draining", node)
	})
	x.replaceNode(node)
}

// replaceNode powers a node off, and lets the gangs use the spare one. Once they have resumed, the node returns as the spare.
func (x *saveFaults) replaceNode(node string) {
	x.powerOff(node)
	x.cancel(x.preemptor)
	x.setEligible([]string{x.nodes.spare}, true)
	x.awaitSettled()

	x.nodes.active[slices.Index(x.nodes.active, node)] = x.nodes.spare
	x.nodes.spare = node
	_, err := x.nomad.Nodes().ToggleEligibility(x.nomadNode(node).ID, true, nil)
	must(x.t, err)
	x.powerOn(node)
	x.setEligible([]string{node}, false)
}

func (x *saveFaults) rebootNode(node string) {
	x.powerOff(node)
	x.powerOn(node)
	x.endPreemptor()
}

func (x *saveFaults) crashDriver(node string) {
	x.killDriver(node)
	x.endPreemptor()
}

func (x *saveFaults) crashKeepers(node string) {
	onNode := pids(x.processesOf(node))
	for _, keeper := range x.keepers() {
		if slices.Contains(onNode, keeper.pid) {
			_ = syscall.Kill(keeper.pid, syscall.SIGKILL) // its lane may have just closed
		}
	}
	x.endPreemptor()
}

func (x *saveFaults) crashLeader(string) {
	x.replaceLeader()
	x.endPreemptor()
}

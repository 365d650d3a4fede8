package e2e

import (
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

const (
	// interactiveLostAfter is the default lost_after of the interactive tier.
	interactiveLostAfter = 15 * time.Second
	// lostSteps is the number of one-second steps of the gangs in testLostNodes. With this many, a cut-off attempt
	// ends after its successor's first saves, and well before the successor's last.
	lostSteps = 30
)

// testLostNodes loses three nodes at the same time. Each runs interactive one-node gangs, which only lost_after can
// move. All of them resume on the fourth node.
func (c hostCluster) testLostNodes() {
	off := c.workers[0]
	cutOff := c.workers[1]
	writer := c.workers[2]
	spare := c.workers[3]
	want := c.await(c.submit(hostGang("undisturbed", c.ddimOn(off), "gpus = 1", lostSteps, 0)), "success", hasSucceeded).Artifact.SHA256

	const attributes = "gpus = 1\ntier = \"interactive\"\ncheckpoint { every = \"1s\" }"
	writerTemplate := c.volumeWriterOn(writer, spare)
	files := []string{
		hostGang("powered-off", c.ddimOn(off, spare), attributes, lostSteps, time.Second),
		hostGang("cut-off", c.ddimOn(cutOff, spare), attributes, lostSteps, time.Second),
		scriptGang("writer", writerTemplate, "gpus = 1\ntier = \"interactive\""),
		lockingWriter(writerTemplate),
	}
	makeEligible := c.makeIneligible(spare)
	ids := strings.Fields(string(c.submit(strings.Join(files, ""))))
	var first []ganginfo.Status
	for _, id := range ids {
		first = append(first, c.await(gang.ID(id), "a placement", func(s ganginfo.Status) bool { return s.State.Placed() }))
	}
	makeEligible()

	var cases sync.WaitGroup
	run := func(name string, test func(hostCluster)) {
		cases.Go(func() { c.t.(*testing.T).Run(name, func(t *testing.T) { test(c.with(t)) }) })
	}
	run("powered off", func(c hostCluster) { c.testResumesAfterPowerOff(off, first[0].ID, want) })
	run("cut-off attempt", func(c hostCluster) { c.testOutlivesCutOffAttempt(cutOff, first[1].ID, want) })
	run("writable volume", func(c hostCluster) { c.testOneWriterAtATime(writer, first[2].ID, first[3].ID) })
	cases.Wait()

	published := c.resultFiles()
	c.restore()
	c.poll(waitTimeout, "the paused attempt is killed", func() string {
		return missingUnless(len(rankPIDs(first[2])) == 0, "the attempt still has the processes %v", rankPIDs(first[2]))
	})
	c.requireOneWriterAtATime(first[2].ID)
	c.cancelGangs()
	c.requireFreeGPUs(first, off, cutOff, writer)
	now := c.resultFiles()
	for _, id := range ids {
		if was, is := containing(published, id), containing(now, id); !slices.Equal(was, is) {
			c.t.Errorf("the nodes' return changed the results of %s from %v to %v", id, was, is)
		}
	}
}

// resultFiles lists the results in the blob store. It omits the manifests and archives of partial output, which a
// stale attempt may store.
func (c hostCluster) resultFiles() []string {
	return slices.DeleteFunc(c.blobFiles("gangs", "artifacts"), regexp.MustCompile(`/partial/|\.(tar|pieces?)@`).MatchString)
}

func (c hostCluster) makeIneligible(h *host) (undo func()) {
	id := c.nomadNode(h.name).ID
	c.run("nomad", "node", "eligibility", "-disable", id)
	undo = sync.OnceFunc(func() { c.run("nomad", "node", "eligibility", "-enable", id) })
	c.t.Cleanup(undo)
	c.awaitNodeState(h, "ineligible")
	return undo
}

// isolate cuts a node off from gangd and the servers. The node can still use the blob store and its volumes.
func (c hostCluster) isolate(h *host) {
	h.cut(c.t, append([]*host{c.server}, c.agents...), exceptGossip)
}

func inAttempt(n int) func(ganginfo.Status) bool {
	return func(s ganginfo.Status) bool { return s.Attempt >= n && isRunning(s) }
}

func (c hostCluster) testResumesAfterPowerOff(h *host, id gang.ID, want string) {
	c.await(id, "a checkpoint", hasCheckpoint)
	began := time.Now()
	c.powerOff(h)
	offAfter := time.Since(began)
	s := c.await(id, "a second attempt", inAttempt(2))
	after := func(millis int64) time.Duration { return time.UnixMilli(millis).Sub(began).Round(time.Millisecond) }
	givenUp := after(s.Attempts[0].Ended)
	placed := after(s.Times.Decided)
	c.t.Logf("given up after %s, placed again after %s, running after %s", givenUp, placed, after(s.Times.Started))
	// The timeout counts from the last heartbeat, which a busy machine may have delayed. How long
	// processes then take to start depends on the other tests, and is left to the start benchmark.
	if givenUp < interactiveLostAfter/2 || placed > offAfter+interactiveLostAfter+10*time.Second || s.Attempts[0].SavedStep == 0 {
		c.t.Errorf("want a placement with a checkpoint within 10 s of lost_after (%s): %s", interactiveLostAfter, describeGang(s))
	}
	c.requireResult(id, 2, want)
}

func (c hostCluster) requireResult(id gang.ID, attempt int, want string) {
	c.t.Helper()
	s := c.await(id, "success", hasSucceeded)
	if by := c.publishedBy(id); s.Attempt != attempt || by != attempt || s.Artifact.SHA256 != want {
		c.t.Errorf("attempt %d published %s, want %s from attempt %d: %s", by, s.Artifact.SHA256, want, attempt, describeGang(s))
	}
}

// testOutlivesCutOffAttempt lets the cut-off first attempt run to its end with access to the blob store, and requires
// that it does not affect its successors.
func (c hostCluster) testOutlivesCutOffAttempt(h *host, id gang.ID, want string) {
	first := c.await(id, "a checkpoint", hasCheckpoint)
	awaitStep := func(step int) {
		c.t.Helper()
		line := fmt.Sprintf("attempt 1: step %d of", step)
		c.poll(waitTimeout, "the cut-off attempt keeps running", func() string {
			log := c.rankLog(first)
			return missingUnless(strings.Contains(log, line), "the log lacks %q:\n%s", line, log)
		})
	}
	c.isolate(h)

	// The runner logs every third step. Seven steps after the cut, the keeper must have noticed that it has lost
	// contact. Until the leader declares the attempt lost, nothing else touches its checkpoints.
	noticed := 3*strings.Count(c.rankLog(first), "attempt 1: step ") + 9
	awaitStep(noticed)
	before := c.blobFiles("checkpoints/" + string(id))
	awaitStep(noticed + 3)
	if after := c.blobFiles("checkpoints/" + string(id)); len(c.status(id).Attempts) == 0 && !slices.Equal(before, after) {
		c.t.Errorf("the cut-off attempt changed its checkpoints from %v to %v", before, after)
	}

	c.await(id, "a checkpoint of the successor", func(s ganginfo.Status) bool { return hasCheckpoint(s) && s.Saved[0].Attempt == 2 })
	awaitStep(lostSteps)
	// A third attempt can only resume from the successor's checkpoint if that is intact.
	second := c.status(id)
	if !isRunning(second) {
		c.t.Fatalf("the successor did not outlast the cut-off attempt: %s", describeGang(second))
	}
	c.ranks(second)[0].kill(c.t)
	third := c.await(id, "a checkpoint of a third attempt", func(s ganginfo.Status) bool { return hasCheckpoint(s) && s.Saved[0].Attempt == 3 })
	if files := containing(c.resultFiles(), string(id)); len(files) > 0 && isRunning(c.status(id)) {
		c.t.Errorf("the cut-off attempt stored its result: %v", files)
	}
	if third.Saved[0].Step <= second.Saved[0].Step {
		c.t.Errorf("the third attempt did not resume from step %d: %s", second.Saved[0].Step, describeGang(third))
	}
	c.requireResult(id, 3, want)
}

// requireFreeGPUs requires that the lost attempts' ranks are gone, and runs a gang on all GPUs of their nodes.
func (c hostCluster) requireFreeGPUs(lost []ganginfo.Status, nodes ...*host) {
	size := fmt.Sprintf("gpus = %d\ngpus_per_node = %d", len(nodes)*hostGPUs, hostGPUs)
	c.await(c.submit(scriptGang("whole-nodes", c.scriptOn("true", nodes, "true"), size)), "success", hasSucceeded)
	for _, s := range lost {
		if ranks := rankPIDs(s); len(ranks) > 0 {
			c.t.Errorf("the GPUs of %s were reused while its ranks %v ran", s.ID, ranks)
		}
	}
}

// blobFiles lists the files below folders of the blob store, each with its modification time.
func (c hostCluster) blobFiles(folders ...string) (files []string) {
	store := os.DirFS(strings.TrimPrefix(c.blobURL, "file://"))
	for _, folder := range folders {
		// Ignore errors: folders are created on demand, and files may vanish during the walk.
		_ = fs.WalkDir(store, folder, func(path string, _ fs.DirEntry, _ error) error {
			if info, err := fs.Stat(store, path); err == nil && !info.IsDir() {
				files = append(files, path+"@"+info.ModTime().Format(time.StampMilli))
			}
			return nil
		})
	}
	return files
}

func containing(all []string, part string) []string {
	return slices.DeleteFunc(slices.Clone(all), func(s string) bool { return !strings.Contains(s, part) })
}

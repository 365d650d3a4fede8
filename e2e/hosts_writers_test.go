package e2e

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// volumeWriterOn registers a template whose attempts keep appending their number to a file on a host volume.
func (c hostCluster) volumeWriterOn(nodes ...*host) string {
	return c.scriptOn("writer", nodes, `[ -z "$GANGD_PARAM_lock" ] || { exec 9>shared/$GANGD_GANG_ID.lock; flock 9; }
until [ -e shared/$GANGD_GANG_ID.end ]; do printf $GANGD_ATTEMPT >>shared/$GANGD_GANG_ID; sleep 0.2; done`,
		`task "runner" {`, "volume \"shared\" {\ntype = \"host\"\nsource = \"shared\"\n}\n"+
			"task \"runner\" {\nvolume_mount {\nvolume = \"shared\"\ndestination = \"shared\"\n}")
}

func (c hostCluster) sharedFile(id gang.ID) string { return filepath.Join(c.dir, "volume", string(id)) }

func (c hostCluster) written(id gang.ID) string {
	text, _ := os.ReadFile(c.sharedFile(id)) // absent before the first write
	return string(text)
}

func (c hostCluster) awaitWrite(id gang.ID, attempt string) ganginfo.Status {
	c.t.Helper()
	return c.await(id, "a write of attempt "+attempt, func(s ganginfo.Status) bool { return isRunning(s) && strings.Contains(c.written(id), attempt) })
}

func (c hostCluster) startWriter(tier string) ganginfo.Status {
	return c.awaitWrite(c.submit(scriptGang("writer", c.volumeWriterOn(c.workers...), "gpus = 2\ngpus_per_node = 1\ntier = \""+tier+"\"")), "1")
}

// lockingWriter returns the file of a gang whose attempts each wait for an exclusive lock on the volume before they write.
func lockingWriter(template string) string {
	return scriptGang("locking", template, "gpus = 1\ntier = \"interactive\"\nparams = { lock = true }")
}

func (c hostCluster) awaitPause(s ganginfo.Status) {
	c.t.Helper()
	c.poll(waitTimeout, "the writer is paused", func() string {
		log := c.rankLog(s)
		return missingUnless(strings.Contains(log, "Paused: no contact"), "the log is:\n%s", log)
	})
}

// finishWriter requires that a gang from startWriter writes again, and succeeds in its first attempt.
func (c hostCluster) finishWriter(writer ganginfo.Status) {
	c.t.Helper()
	before := c.written(writer.ID)
	c.await(writer.ID, "further writes", func(ganginfo.Status) bool { return len(c.written(writer.ID)) > len(before) })
	must(c.t, os.WriteFile(c.sharedFile(writer.ID)+".end", nil, 0o644))
	s := c.await(writer.ID, "success", hasSucceeded)
	if s.Attempt != 1 || s.Failures != 0 || strings.Trim(c.written(s.ID), "1") != "" {
		c.t.Errorf("the outage restarted the writer: %s", describeGang(s))
	}
	c.t.Logf("the writer was paused for %d ms, and ran for %d ms", s.Times.PausedMillis, s.RunMillis)
}

func (c hostCluster) testOneWriterAtATime(h *host, id, locking gang.ID) {
	first := c.awaitWrite(id, "1")
	c.awaitWrite(locking, "1")
	// Make the node ineligible first. Otherwise one late heartbeat of the spare node would make four nodes silent at
	// the same time, and the leader would then wait longer before declaring any of them lost.
	c.makeIneligible(h)
	c.isolate(h)
	if s := c.awaitWrite(id, "22222"); s.OutputWarning != "" {
		c.t.Errorf("the restarted gang has the warning %q", s.OutputWarning)
	}
	c.awaitPause(first)
	c.requireOneWriterAtATime(id)
	c.awaitWrite(locking, "2")
}

func (c hostCluster) requireOneWriterAtATime(id gang.ID) {
	c.t.Helper()
	if written := c.written(id); strings.Contains(written, "21") {
		c.t.Errorf("the first attempt wrote after the second had begun: %s", written)
	}
}

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/gangd/gangd/gangd/client"
)

// decoderGate is a directory for a cluster's PATH. Its ffmpeg can be made to wait, unless a runner calls it.
type decoderGate string

func newDecoderGate(t *testing.T) decoderGate {
	ffmpeg, err := exec.LookPath("ffmpeg")
	must(t, err)
	dir, err := os.MkdirTemp("", "gangd-gate-") // the decoders' user cannot enter t.TempDir
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	script := fmt.Sprintf("#!/bin/sh\n[ -n \"$GANGD_LANE\" ] || read -r _ 2>/dev/null <%q\nexec %q \"$@\"\n", decoderGate(dir).fifo(), ffmpeg)
	must(t, os.WriteFile(filepath.Join(dir, "ffmpeg"), []byte(script), 0o755))
	must(t, os.Chmod(dir, 0o755))
	return decoderGate(dir)
}

func (g decoderGate) fifo() string { return filepath.Join(string(g), "fifo") }

// hold blocks the decoders that start before passNew is called, until release is called.
func (g decoderGate) hold(t *testing.T) (passNew, release func()) {
	must(t, syscall.Mkfifo(g.fifo(), 0o644))
	writer, err := os.OpenFile(g.fifo(), os.O_RDWR, 0)
	must(t, err)
	passNew, release = func() { os.Remove(g.fifo()) }, func() { writer.Close() }
	t.Cleanup(func() { passNew(); release() })
	return passNew, release
}

func (g decoderGate) held() []process {
	return slices.DeleteFunc(processes(), func(p process) bool {
		stdin, _ := os.Readlink(fmt.Sprintf("/proc/%d/fd/0", p.pid))
		return !strings.HasPrefix(stdin, g.fifo())
	})
}

// validatedOnNodes renders six videos on the only eligible node, and holds their decoders. A draft
// overtakes them, and then the node is killed.
func (g decoderGate) validatedOnNodes(t *testing.T, c *testCluster) {
	const node, finals, admitted = "client-0", 6, 4
	c.configOf("gangd-0").reload("", `default = "ddim"`, fmt.Sprint("default = \"ddim\"\nmax_validating = ", admitted), "step_ms = 250", "step_ms = 1",
		"checkpoint {}", `tier "interactive" { within = "10s" }`)
	c.eventually(2*patience, "all nodes have tested their ffmpeg", func() string {
		out, _ := c.tryRun("gangd", "doctor")
		return missingUnless(!strings.Contains(out, "do not validate"), "%s", out)
	})
	u := c.user("studio")
	create := func(tier string) string {
		var v client.Video
		must(t, u.call("POST", "/v1/videos", "", client.VideoRequest{Prompt: "a red ball", Tier: tier}, &v))
		return v.ID
	}
	onOrigin, onAgent := c.countDecodes("origin"), c.countDecodes("agent")
	passNew, release := g.hold(t)
	var ids []string
	for range finals {
		ids = append(ids, create("production"))
	}
	allValidating := func() string {
		reasons := make(map[string]int)
		for _, id := range ids {
			v := u.video(id)
			reasons[fmt.Sprint(v.Stage, ": ", v.Reason)]++
		}
		return missingUnless(reasons["validating: validating the video"] == admitted && len(g.held()) == admitted &&
			reasons["validating: rendered; waiting for validation"] == finals-admitted, "they are %v", reasons)
	}
	c.eventually(patience, "the final renders are validating", allValidating)
	c.eventually(patience, "their GPUs are free", c.heldGPU)
	driver, decoders := c.decodersOf(node, g.held())
	if len(decoders) < 2 { // an even spread would give it one
		t.Fatalf("the node that rendered all videos decodes %d, want at least 2", len(decoders))
	}

	passNew()
	c.eventually(patience, "a draft is decoded on its node", func() string { // a late heartbeat sends it to another
		if v := u.ended(create("interactive"), patience); v.Status != client.VideoCompleted {
			t.Fatalf("the draft is %s (%+v)", v.Stage, v.Error)
		}
		return missingUnless(onOrigin() == 1, "%v were", onOrigin())
	})
	c.eventually(patience, "the final renders are still validating", allValidating)

	c.agent("kill", node)
	defer c.agent("start", node)
	_ = syscall.Kill(driver, syscall.SIGKILL) // it may have exited with Nomad
	c.eventually(patience, "the node's decoders die with it", func() string {
		left := slices.DeleteFunc(processes(), func(p process) bool {
			return !slices.ContainsFunc(decoders, func(d process) bool { return p.pid == d.pid || p.pid == d.parent })
		})
		return missingUnless(len(left) == 0, "these are left: %v", left)
	})
	release()
	var made []wish
	for _, id := range ids { // no node could render them again
		made = append(made, wish{u, u.ended(id, patience)})
	}
	c.onceEach(made)
	if onOrigin() != 1 || onAgent() != 0 {
		t.Errorf("the killed node decoded %v videos and the agent %v, want 1 and 0", onOrigin(), onAgent())
	}
}

// countDecodes counts the successful decodes in a place from now on.
func (c *testCluster) countDecodes(place string) func() float64 {
	series := fmt.Sprintf(`gangd_video_decodes_total{place=%q,result="ok"}`, place)
	before := c.metric(0, series)
	return func() float64 { return c.metric(0, series) - before }
}

// decodersOf checks the user of all ffmpeg processes, and returns those of a node, with its driver plugin's PID.
func (c *testCluster) decodersOf(node string, all []process) (driver int, own []process) {
	nomad, err := strconv.Atoi(c.agent("pid", node))
	must(c.t, err)
	for _, p := range all {
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.pid))
		must(c.t, err)
		if ids := strings.Repeat("\t65533", 4); os.Geteuid() == 0 && !strings.Contains(string(status), "Uid:"+ids+"\nGid:"+ids) {
			c.t.Errorf("ffmpeg does not run as user and group 65533:\n%s", status)
		}
		if plugin := parentOf(fmt.Sprint("/proc/", p.parent)); parentOf(fmt.Sprint("/proc/", plugin)) == nomad {
			driver, own = plugin, append(own, p)
		}
	}
	return driver, own
}

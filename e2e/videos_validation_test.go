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

// decoderGate is a directory for a cluster's PATH. Its ffmpeg can be made to wait before it decodes a video of heldSize.
type decoderGate string

const heldSize = "320x180"

const gateScript = `#!/bin/sh
if [ -z "$GANGD_LANE" ] && [ -p %[1]q ] && [ "$(%[2]q -v quiet -show_entries stream=width,height -of csv=p=0:s=x /dev/stdin)" = %[3]s ]; then
	read -r _ 2>/dev/null <%[1]q
fi
exec %[4]q "$@"
`

func newDecoderGate(t *testing.T) decoderGate {
	ffmpeg, err := exec.LookPath("ffmpeg")
	must(t, err)
	ffprobe, err := exec.LookPath("ffprobe")
	must(t, err)
	dir, err := os.MkdirTemp("", "gangd-gate-") // the decoders' user cannot enter t.TempDir
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	script := fmt.Sprintf(gateScript, decoderGate(dir).fifo(), ffprobe, heldSize, ffmpeg)
	must(t, os.WriteFile(filepath.Join(dir, "ffmpeg"), []byte(script), 0o755))
	must(t, os.Chmod(dir, 0o755))
	return decoderGate(dir)
}

func (g decoderGate) fifo() string { return filepath.Join(string(g), "fifo") }

func (g decoderGate) hold(t *testing.T) (release func()) {
	must(t, syscall.Mkfifo(g.fifo(), 0o644))
	writer, err := os.OpenFile(g.fifo(), os.O_RDWR, 0)
	must(t, err)
	release = func() { os.Remove(g.fifo()); writer.Close() }
	t.Cleanup(release)
	return release
}

func (g decoderGate) held() []process {
	return slices.DeleteFunc(processes(), func(p process) bool {
		stdin, _ := os.Readlink(fmt.Sprintf("/proc/%d/fd/0", p.pid))
		return !strings.HasPrefix(stdin, g.fifo())
	})
}

// testValidatedOnNodes renders six videos on the only eligible node, and blocks their decoders. An interactive video
// overtakes them, and then a node is killed. The test does not assume where a video is decoded, because a late
// heartbeat may move any decode to another host.
func (g decoderGate) testValidatedOnNodes(t *testing.T, c *testCluster) {
	const finals, admitted = 6, 4
	c.configOf("gangd-0").reload("", `default = "ddim"`, fmt.Sprint("default = \"ddim\"\nmax_validating = ", admitted), "step_ms = 250", "step_ms = 1",
		"checkpoint {}", `tier "interactive" { within = "10s" }`)
	c.eventually(2*waitTimeout, "all nodes have tested their ffmpeg", func() string {
		out, _ := c.tryRun("gangd", "doctor")
		return missingUnless(!strings.Contains(out, "do not validate"), "%s", out)
	})
	u := c.user("studio")
	create := func(tier, size string) string {
		var v client.Video
		must(t, u.call("POST", "/v1/videos", "", client.VideoRequest{Prompt: "a red ball", Tier: tier, Size: size}, &v))
		return v.ID
	}
	draft := func() {
		if v := u.awaitEnd(create("interactive", "160x90"), waitTimeout); v.Status != client.VideoCompleted {
			t.Fatalf("the draft is %s (%+v)", v.Stage, v.Error)
		}
	}
	onOrigin := c.countDecodes("origin")
	c.eventually(waitTimeout, "a draft is decoded on its node", func() string {
		draft()
		return missingUnless(onOrigin() == 1, "%v videos were decoded on their own node", onOrigin())
	})

	release := g.hold(t)
	var ids []string
	for range finals {
		ids = append(ids, create("production", heldSize))
	}
	allValidating := func() string {
		reasons := make(map[string]int)
		for _, id := range ids {
			v := u.video(id)
			reasons[fmt.Sprint(v.Stage, ": ", v.Reason)]++
		}
		return missingUnless(reasons["validating: validating the video"] == admitted && len(g.held()) == admitted &&
			reasons["validating: rendered; waiting for validation"] == finals-admitted, "the videos' stages are %v", reasons)
	}
	c.eventually(waitTimeout, "the final renders are validating", allValidating)
	c.eventually(waitTimeout, "their GPUs are free", c.describeHeldGPU)
	draft()
	c.eventually(waitTimeout, "the final renders are still validating", allValidating)

	var node string
	var driver int
	var decoders []process
	c.eventually(waitTimeout, "a node decodes", func() string {
		for i := 0; i < len(c.nodes()) && len(decoders) == 0; i++ {
			node = fmt.Sprint("client-", i)
			driver, decoders = c.decodersOf(node, g.held())
		}
		return missingUnless(len(decoders) > 0, "no node is decoding")
	})
	onOrigin = c.countDecodes("origin")
	onOthers := c.countDecodes("other_node")
	c.controlAgent("kill", node)
	defer c.controlAgent("start", node)
	_ = syscall.Kill(driver, syscall.SIGKILL) // the driver may have exited with Nomad
	c.eventually(waitTimeout, "the node's decoders die with it", func() string {
		left := slices.DeleteFunc(processes(), func(p process) bool {
			return !slices.ContainsFunc(decoders, func(d process) bool { return p.pid == d.pid || p.pid == d.parent })
		})
		return missingUnless(len(left) == 0, "processes %v are left", left)
	})
	release()
	var created []requestedVideo
	for _, id := range ids {
		created = append(created, requestedVideo{u, u.awaitEnd(id, waitTimeout)})
	}
	c.requirePublishedOnce(created)
	if onOrigin()+onOthers() == 0 {
		t.Error("the agent decoded all videos, although nodes were left")
	}
}

// countDecodes returns a function that counts the successful decodes in a place since this call.
func (c *testCluster) countDecodes(place string) func() float64 {
	series := fmt.Sprintf(`gangd_video_decodes_total{place=%q,result="ok"}`, place)
	before := c.metric(0, series)
	return func() float64 { return c.metric(0, series) - before }
}

// decodersOf returns a node's driver plugin PID and its ffmpeg processes, and checks their user.
func (c *testCluster) decodersOf(node string, all []process) (driver int, decoders []process) {
	nomad, err := strconv.Atoi(c.controlAgent("pid", node))
	must(c.t, err)
	for _, p := range all {
		plugin := parentOf(fmt.Sprint("/proc/", p.parent))
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.pid))
		if err != nil || parentOf(fmt.Sprint("/proc/", plugin)) != nomad {
			continue
		}
		if ids := strings.Repeat("\t65533", 4); os.Geteuid() == 0 && !strings.Contains(string(status), "Uid:"+ids+"\nGid:"+ids) {
			c.t.Errorf("ffmpeg does not run as user and group 65533:\n%s", status)
		}
		driver = plugin
		decoders = append(decoders, p)
	}
	return driver, decoders
}

package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// linkProxy is a TCP proxy that simulates a network partition. While it is cut, it keeps its connections and accepts
// new ones, but forwards nothing, like a network that drops all packets.
type linkProxy struct {
	listener net.Listener
	target   string

	mu   sync.Mutex
	open chan struct{} // closed while traffic is forwarded
}

func startLinkProxy(t testing.TB, to string) *linkProxy {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	proxy := &linkProxy{listener: l, target: to, open: make(chan struct{})}
	close(proxy.open)
	t.Cleanup(func() { l.Close(); proxy.heal() })
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go proxy.forward(conn)
		}
	}()
	return proxy
}

func (proxy *linkProxy) forward(near net.Conn) {
	defer near.Close()
	<-proxy.gate()
	far, err := net.Dial("tcp", proxy.target)
	if err != nil {
		return
	}
	defer far.Close()
	ended := make(chan struct{}, 2)
	for _, way := range [][2]net.Conn{{near, far}, {far, near}} {
		go func() {
			io.Copy(gatedWriter{proxy, way[1]}, way[0])
			ended <- struct{}{}
		}()
	}
	<-ended
	<-proxy.gate() // a partition also delays the close
}

func (proxy *linkProxy) gate() chan struct{} {
	proxy.mu.Lock()
	defer proxy.mu.Unlock()
	return proxy.open
}

func (proxy *linkProxy) cut() {
	proxy.mu.Lock()
	defer proxy.mu.Unlock()
	proxy.open = make(chan struct{})
}

func (proxy *linkProxy) heal() {
	proxy.mu.Lock()
	defer proxy.mu.Unlock()
	select {
	case <-proxy.open:
	default:
		close(proxy.open)
	}
}

// gatedWriter is a writer that blocks while its proxy is cut.
type gatedWriter struct {
	*linkProxy
	to io.Writer
}

func (w gatedWriter) Write(b []byte) (int, error) {
	<-w.gate()
	return w.to.Write(b)
}

// testSurvivesPartition cuts a node off from gangd and from Nomad while a gang runs there. After lost_after the gang
// resumes elsewhere. Its old ranks keep running until the node returns.
func testSurvivesPartition(t *testing.T, c *testCluster, proxies map[string]*linkProxy) {
	t.Cleanup(c.cancelAll)
	want := c.awaitState(c.submit(partitionGang("undisturbed", 0)), waitTimeout, gang.Succeeded).Artifact.SHA256
	c.awaitIdle(waitTimeout)
	id := c.submit(partitionGang("cut-off", 300*time.Millisecond, slowFirstAttempt(20)))
	first := c.awaitFirstCheckpoint(id)
	node := first.Lanes[0].NodeName
	old := c.ranks(first)
	heal := c.cutOff(node, proxies[node])
	defer heal()
	c.awaitResumeElsewhere(first, old)
	heal()
	c.eventually(waitTimeout, "the old ranks end", func() string {
		c.requireNoSharedGPU()
		return describeRunning(old)
	})
	done := c.awaitState(id, waitTimeout, gang.Succeeded)
	if by := c.publishedBy(id); done.Attempt != 2 || by != 2 || done.Artifact.SHA256 != want {
		t.Errorf("attempt %d produced the video %s, want %s; attempt %d published it; want attempt 2 in both cases", done.Attempt, done.Artifact.SHA256, want, by)
	}
	c.eventually(waitTimeout, "the node is back", func() string { return c.notReadyReason(node) })
	c.awaitIdle(waitTimeout)
	c.deleteCheckpoints()
}

// partitionGang returns the file of a gang whose video does not depend on the step time.
func partitionGang(name string, step time.Duration, params ...string) string {
	return gangFile(name, shape(8, 8, "checkpoint {}", `lost_after = "5s"`), fmt.Sprintf("%sseed = 3\nsteps = 40\nstep_ms = %d\n", smallParams, step.Milliseconds())+strings.Join(params, ""))
}

// cutOff cuts the proxy between a node and gangd. It also freezes the node's Nomad agent, whose connections do not
// use the proxy.
func (c *testCluster) cutOff(node string, proxy *linkProxy) (heal func()) {
	agent, err := strconv.Atoi(c.controlAgent("pid", node))
	must(c.t, err)
	must(c.t, syscall.Kill(agent, syscall.SIGSTOP))
	proxy.cut()
	return sync.OnceFunc(func() {
		proxy.heal()
		must(c.t, syscall.Kill(agent, syscall.SIGCONT))
	})
}

// awaitResumeElsewhere waits for the second attempt, and requires that it runs on another node while the old ranks
// are still alive.
func (c *testCluster) awaitResumeElsewhere(first ganginfo.Status, old []process) {
	c.t.Helper()
	var s ganginfo.Status
	c.eventually(waitTimeout, "the gang resumes on another node", func() string {
		c.requireNoSharedGPU()
		s = c.status(first.ID)
		if s.Attempt != 2 || !hasRun(s) {
			return fmt.Sprintf("the gang is %s at attempt %d: %s%s", s.State, s.Attempt, s.Why, s.Reason)
		}
		return ""
	})
	if len(livingProcesses(old)) != len(old) || s.Lanes[0].Node == first.Lanes[0].Node {
		c.t.Errorf("%d of %d old ranks run on %s, and the second attempt is on %s; want all still running, and a different node", len(livingProcesses(old)), len(old), first.Lanes[0].NodeName, s.Lanes[0].NodeName)
	}
}

// describeRunning lists the processes that are still running, or returns "" if all have exited.
func describeRunning(ps []process) string {
	if left := livingProcesses(ps); len(left) > 0 {
		return fmt.Sprintf("processes %v are still running", pidsOf(left))
	}
	return ""
}

// publishedBy returns the attempt that published a gang's result, according to its manifest.
func (c *testCluster) publishedBy(id gang.ID) int {
	c.t.Helper()
	text, err := os.ReadFile(filepath.Join(filepath.Dir(c.dir), "blob", "gangs", string(id)+".json"))
	var m struct{ Attempt int }
	must(c.t, errors.Join(err, json.Unmarshal(text, &m)))
	return m.Attempt
}

// requireNoSharedGPU requires that no GPU is used by the ranks of two lanes.
func (c *testCluster) requireNoSharedGPU() {
	c.t.Helper()
	lanes := make(map[string]string)
	for _, p := range c.allRanks() {
		lane := p.getenv("GANGD_LANE")
		visible := strings.Split(p.getenv("NVIDIA_VISIBLE_DEVICES"), ",")
		if i := localRank(p); i < len(visible) {
			visible = visible[i : i+1]
		}
		for _, gpu := range visible {
			if other, used := lanes[gpu]; used && other != lane {
				c.t.Errorf("lanes %s and %s both use GPU %s", other, lane, gpu)
				c.t.FailNow()
			}
			lanes[gpu] = lane
		}
	}
}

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
)

// linkProxy is a TCP proxy that simulates a network partition. While it is cut, it keeps its connections and accepts
// new ones, but forwards nothing, like a network that drops all packets.
type wire struct {
	listener net.Listener
	to       string

	mu    sync.Mutex
	whole chan struct{} // closed while traffic is forwarded
}

func layWire(t testing.TB, to string) *wire {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	w := &wire{listener: l, to: to, whole: make(chan struct{})}
	close(w.whole)
	t.Cleanup(func() { l.Close(); w.mend() })
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go w.carry(conn)
		}
	}()
	return w
}

func (w *wire) carry(near net.Conn) {
	defer near.Close()
	<-w.passes()
	far, err := net.Dial("tcp", w.to)
	if err != nil {
		return
	}
	defer far.Close()
	ended := make(chan struct{}, 2)
	for _, way := range [][2]net.Conn{{near, far}, {far, near}} {
		go func() {
			io.Copy(heldUp{w, way[1]}, way[0])
			ended <- struct{}{}
		}()
	}
	<-ended
	<-w.passes() // a partition also delays the close
}

func (w *wire) passes() chan struct{} {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.whole
}

func (w *wire) cut() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.whole = make(chan struct{})
}

func (w *wire) mend() {
	w.mu.Lock()
	defer w.mu.Unlock()
	select {
	case <-w.whole:
	default:
		close(w.whole)
	}
}

// gatedWriter is a writer that blocks while its proxy is cut.
type heldUp struct {
	*wire
	to io.Writer
}

func (h heldUp) Write(b []byte) (int, error) {
	<-h.passes()
	return h.to.Write(b)
}

// survivesPartition cuts a node off from gangd and from Nomad while a gang runs there. After lost_after the gang
// resumes elsewhere. Its old ranks keep running until the node returns.
func partitions(t *testing.T, c *testCluster, wires map[string]*wire) {
	t.Cleanup(c.cancelAll)
	want := c.reaches(c.submit(cutFilm("undisturbed", 0)), patience, gang.Succeeded).Artifact.SHA256
	c.idle(patience)
	id := c.submit(cutFilm("cut-off", 300*time.Millisecond, awaitsInterruption(20)))
	first := c.savesOnce(id)
	node := first.Lanes[0].NodeName
	old := c.ranks(first)
	mend := c.cutOff(node, wires[node])
	defer mend()
	c.goesOnElsewhere(first, old)
	mend()
	c.eventually(patience, "the old ranks end", func() string {
		c.noGPUTwice()
		return alive(old)
	})
	done := c.reaches(id, patience, gang.Succeeded)
	if by := c.publishedBy(id); done.Attempt != 2 || by != 2 || done.Artifact.SHA256 != want {
		t.Errorf("attempt %d made the video %s, undisturbed it is %s; attempt %d published it", done.Attempt, done.Artifact.SHA256, want, by)
	}
	c.eventually(patience, "the node is back", func() string { return c.absent(node) })
	c.idle(patience)
	c.deletesCheckpoints()
}

// partitionGang returns the file of a gang whose video does not depend on the step time.
func cutFilm(name string, step time.Duration, params ...string) string {
	return gangFile(name, shape(8, 8, "checkpoint {}", `lost_after = "5s"`), fmt.Sprintf("%sseed = 3\nsteps = 40\nstep_ms = %d\n", small, step.Milliseconds())+strings.Join(params, ""))
}

// cutOff cuts the proxy between a node and gangd. It also freezes the node's Nomad agent, whose connections do not
// use the proxy.
func (c *testCluster) cutOff(node string, w *wire) (mend func()) {
	agent, err := strconv.Atoi(c.agent("pid", node))
	must(c.t, err)
	must(c.t, syscall.Kill(agent, syscall.SIGSTOP))
	w.cut()
	return sync.OnceFunc(func() {
		w.mend()
		must(c.t, syscall.Kill(agent, syscall.SIGCONT))
	})
}

// awaitResumeElsewhere waits for the second attempt, and requires that it runs on another node while the old ranks
// are still alive.
func (c *testCluster) goesOnElsewhere(first gang.Status, old []process) {
	c.t.Helper()
	var s gang.Status
	c.eventually(patience, "it goes on elsewhere", func() string {
		c.noGPUTwice()
		s = c.status(first.ID)
		if s.Attempt != 2 || !hasRun(s) {
			return fmt.Sprintf("it is %s at attempt %d: %s%s", s.State, s.Attempt, s.Why, s.Reason)
		}
		return ""
	})
	if len(living(old)) != len(old) || s.Lanes[0].Node == first.Lanes[0].Node {
		c.t.Errorf("%d of %d old ranks live on %s, the second attempt is on %s", len(living(old)), len(old), first.Lanes[0].NodeName, s.Lanes[0].NodeName)
	}
}

// describeRunning lists the processes that are still running, or returns "" if all have exited.
func alive(ps []process) string {
	if left := living(ps); len(left) > 0 {
		return fmt.Sprintf("%v live", pidsOf(left))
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
func (c *testCluster) noGPUTwice() {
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

package e2e

import (
	"flag"
	"fmt"
	"net/http"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/time/rate"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob/blobtest"
)

var largeCheckpointPort = flag.Int("large-checkpoint.port", 6800, "first of the 200 ports of BenchmarkLargeCheckpoint's cluster")

// largeState saves 512 MiB per rank, in a file named after its checksum. It exits only after
// a resume, successfully if the checksum matches.
const largeState = `cd "$GANGD_CHECKPOINT_DIR"
for f in state-*; do
  if [ -f "$f" ]; then [ "$f" = "state-$(cksum < "$f" | tr ' ' -)" ]; exit; fi
done
trap 'head -c 536870912 /dev/urandom > .new && mv .new "state-$(cksum < .new | tr " " -)"' USR1
while :; do sleep 1; done
`

// BenchmarkLargeCheckpoint saves and restores 4 GiB on one node at default timeouts, through an
// S3 server limited to 28 MiB/s. It takes about eight minutes, 6 GiB of memory and 8 GiB of disk.
func BenchmarkLargeCheckpoint(b *testing.B) {
	if !*everything {
		b.Skip("run with -everything")
	}
	defer debug.SetGCPercent(debug.SetGCPercent(10)) // the server keeps its objects in memory
	server := blobtest.NewS3(b)
	slow := slices.Repeat([]blobtest.Fault{throttle(28 << 20)}, 100_000)
	server.Plan(http.MethodPut, slow...)
	server.Plan(http.MethodGet, slow...)
	c := startCluster(b, clusterOptions{basePort: *largeCheckpointPort, clients: 1, vars: map[string]string{"blob_url": server.URL + "&anonymous=true", "lane_idle": "5m"}})
	c.registerVariant("large", []string{c.writeFile("large.sh", largeState)}, "var.command", "\"/bin/sh\"\nprotocol = \"none\"")
	id := c.submit(withTemplate("large", gangFile("large", shape(8, 8, `checkpoint { every = "5s" }`), "")))
	c.awaitState(id, waitTimeout, gang.Running)
	began := time.Now()
	for s := c.status(id); len(s.Saved) == 0; s = c.status(id) {
		if s.CheckpointError != "" || s.State != gang.Running {
			b.Fatalf("gang is %s: %s %s", s.State, s.Why, s.CheckpointError)
		}
		time.Sleep(time.Second)
	}
	save := time.Since(began)
	saveMiB := c.keeperPeakMiB()

	c.run("nomad", "job", "stop", "-detach", c.dispatchedJob(id))
	began = time.Now()
	done := c.awaitState(id, 10*time.Minute, gang.Succeeded)
	restore := time.Since(began)
	restoreMiB := c.keeperPeakMiB()

	b.ReportMetric(save.Seconds(), "save-s")
	b.ReportMetric(restore.Seconds(), "restore-s")
	b.ReportMetric(saveMiB, "save-keeper-MiB")
	b.ReportMetric(restoreMiB, "restore-keeper-MiB")
	if done.Attempt != 2 || min(save, restore) <= gang.DefaultStallTimeout || max(saveMiB, restoreMiB) >= 256 {
		b.Errorf("%d attempts; save: %s, %.0f MiB; restore: %s, %.0f MiB; want 2 attempts, transfers that outlast the stall timeout, and under 256 MiB", done.Attempt, save, saveMiB, restore, restoreMiB)
	}
}

// dispatchedJob returns the Nomad job of a gang's first member.
func (c *testCluster) dispatchedJob(id gang.ID) string {
	allocation, _, err := c.nomad.Allocations().Info(c.status(id).Lanes[0].Allocation, nil)
	must(c.t, err)
	return allocation.JobID
}

// keeperPeakMiB returns the peak resident memory of the cluster's only keeper.
func (c *testCluster) keeperPeakMiB() float64 {
	for _, p := range processes() {
		if !strings.Contains(p.cmdline, " keeper "+c.dir) {
			continue
		}
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.pid))
		must(c.t, err)
		_, peak, _ := strings.Cut(string(status), "VmHWM:")
		var kiB float64
		_, err = fmt.Sscan(peak, &kiB)
		must(c.t, err)
		return kiB / 1024
	}
	c.t.Fatal("no keeper is running")
	return 0
}

// throttle limits the combined rate of all request and response bodies.
func throttle(bytesPerSecond int) blobtest.Fault {
	limiter := rate.NewLimiter(rate.Limit(bytesPerSecond), bytesPerSecond)
	wait := func(bytes int) { time.Sleep(limiter.ReserveN(time.Now(), min(bytes, bytesPerSecond)).Delay()) }
	return func(server http.Handler, w http.ResponseWriter, r *http.Request) {
		wait(int(max(0, r.ContentLength)))
		server.ServeHTTP(throttledResponse{w, wait}, r)
	}
}

type throttledResponse struct {
	http.ResponseWriter
	wait func(bytes int)
}

func (w throttledResponse) Write(p []byte) (int, error) {
	w.wait(len(p))
	return w.ResponseWriter.Write(p)
}

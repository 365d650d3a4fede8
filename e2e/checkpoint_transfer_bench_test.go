package e2e

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob/blobtest"
)

const (
	// connectionRate is the limit of each download from the S3 server, in bytes per second.
	connectionRate = 16 << 20
	// growingDirectory adds a save of 256 MiB whenever the test asks for one, and keeps all.
	growingDirectory = `cd "$GANGD_CHECKPOINT_DIR"
for n in $(seq 11); do
  until [ -e $SHARED/save-$n ]; do sleep 0.2; done
  mkdir checkpoint-$n && head -c 256M /dev/urandom > checkpoint-$n/model
done
sleep 600`
	oneLargeFile = `cd "$GANGD_CHECKPOINT_DIR"
[ -e model ] && exit
head -c 1G /dev/urandom > model
sleep 600`
)

// BenchmarkCheckpointTransfer measures what an incremental save uploads, and the time to restore one large file
// through an S3 server that limits each connection. It needs 8 GiB of memory.
func BenchmarkCheckpointTransfer(b *testing.B) {
	if !*everything {
		b.Skip("run with -everything")
	}
	b.Run("restore", func(b *testing.B) {
		c, _ := startThrottledCluster(b)
		const oneConnectionSeconds = (1 << 30) / connectionRate
		reportWithin(b, c.timeRestore().Seconds(), oneConnectionSeconds/4, "restore-s")
	})
	b.Run("save", func(b *testing.B) {
		c, uploaded := startThrottledCluster(b)
		shared := c.registerShellTemplate("growing", growingDirectory, "")
		id := c.submit(withTemplate("growing", gangFile("growing", shape(1, 1, "checkpoint {}"), "")))
		for n, step := 1, 0; n <= 11; n++ {
			uploaded.Store(0)
			must(b, os.WriteFile(filepath.Join(shared, fmt.Sprint("save-", n)), nil, 0o644))
			step = c.awaitCheckpointAfter(id, step)
		}
		mib := float64(uploaded.Load()) / (1 << 20)
		b.ReportMetric(mib, "uploaded-MiB")
		if mib < 256 || mib >= 300 {
			b.Errorf("a save of 256 MiB beside ten others uploaded %.1f MiB, want 256 to 300", mib)
		}
	})
}

// startThrottledCluster starts a cluster whose S3 server limits each download. It also returns a counter of uploaded bytes.
func startThrottledCluster(b *testing.B) (*testCluster, *atomic.Int64) {
	server := blobtest.NewS3(b)
	uploaded := new(atomic.Int64)
	server.Plan(http.MethodPut, slices.Repeat([]blobtest.Fault{func(server http.Handler, w http.ResponseWriter, r *http.Request) {
		uploaded.Add(max(0, r.ContentLength))
		server.ServeHTTP(w, r)
	}}, 100_000)...)
	server.Plan(http.MethodGet, slices.Repeat([]blobtest.Fault{func(server http.Handler, w http.ResponseWriter, r *http.Request) {
		next := time.Now()
		server.ServeHTTP(throttledResponse{w, func(bytes int) {
			next = next.Add(time.Duration(bytes) * time.Second / connectionRate)
			time.Sleep(time.Until(next))
		}}, r)
	}}, 100_000)...)
	vars := map[string]string{"blob_url": server.URL + "&anonymous=true"}
	return startCluster(b, clusterOptions{basePort: *largeCheckpointPort, clients: 1, vars: vars}), uploaded
}

func (c *testCluster) awaitCheckpointAfter(id gang.ID, after int) (step int) {
	c.eventually(5*time.Minute, "a checkpoint", func() string {
		s := c.status(id)
		if len(s.Saved) > 0 {
			step = s.Saved[0].Step
		}
		return missingUnless(step > after, "the gang is %s: %s %s", s.State, s.Why, s.CheckpointError)
	})
	return step
}

// timeRestore returns the time from ready lanes to the start of a resumed program.
func (c *testCluster) timeRestore() time.Duration {
	c.registerVariant("large", []string{c.writeFile("large.sh", oneLargeFile)}, "var.command", "\"/bin/sh\"\nprotocol = \"none\"\ncheckpoint_signal = \"none\"")
	id := c.submit(withTemplate("large", gangFile("large", shape(1, 1, `checkpoint { every = "5s" }`), "")))
	c.awaitCheckpointAfter(id, 0)
	c.run("nomad", "job", "stop", "-detach", c.dispatchedJob(id))
	times := c.awaitState(id, 5*time.Minute, gang.Succeeded).Times
	return time.Duration(times.Started-times.Ready) * time.Millisecond
}

package e2e

import (
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/store/blob/blobtest"
)

const (
	// uploadRate is the limit of each connection, in bytes per second. It is low so that two
	// cores can run the keeper and the server.
	uploadRate = 2 << 20
	// eightLargeFiles saves sparse files.
	eightLargeFiles = `cd "$GANGD_CHECKPOINT_DIR"
for n in $(seq 8); do echo $n > shard-$n; truncate -s 224M shard-$n; done
sleep 600`
)

// BenchmarkCheckpointUpload measures the time to hash, upload and commit a save, through an S3 server that limits
// each connection. It needs 6 GiB of memory.
func BenchmarkCheckpointUpload(b *testing.B) {
	if !*everything {
		b.Skip("run with -everything")
	}
	server := blobtest.NewS3(b)
	server.Plan(http.MethodPut, slices.Repeat([]blobtest.Fault{func(server http.Handler, w http.ResponseWriter, r *http.Request) {
		time.Sleep(time.Duration(r.ContentLength) * time.Second / uploadRate)
		server.ServeHTTP(w, r)
	}}, 100_000)...)
	began := sync.OnceValue(time.Now)
	server.Plan(http.MethodGet, slices.Repeat([]blobtest.Fault{func(server http.Handler, w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Query().Get("prefix"), "/files/") {
			began() // the keeper lists the stored files once the save has settled, before it hashes the new ones
		}
		server.ServeHTTP(w, r)
	}}, 100_000)...)
	vars := map[string]string{"blob_url": server.URL + "&anonymous=true"}
	c := startCluster(b, clusterOptions{basePort: *largeCheckpointPort, clients: 1, vars: vars})
	c.registerShellTemplate("eight", eightLargeFiles, "")
	id := c.submit(withTemplate("eight", gangFile("eight", shape(1, 1, "checkpoint {}"), "")))
	c.awaitCheckpointAfter(id, 0)

	// Only an upload that sends several files at once, each in several parts, uses this many connections.
	const minConnections = 28
	const oneConnectionSeconds = 8 * (224 << 20) / uploadRate
	reportWithin(b, time.Since(began()).Seconds(), oneConnectionSeconds/minConnections, "save-s")
	reportWithin(b, c.keeperPeakMiB(), 512, "keeper-MiB")
}

package transfer

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/fleet/weights"
)

// BenchmarkPeerTransfer compares a transfer between two nodes with a plain HTTPS download of
// the same file that is hashed and stored. CPU time and memory cover sender and receiver together.
func BenchmarkPeerTransfer(b *testing.B) {
	const size = 2 << 30
	origin := b.TempDir()
	f := newFleet(b, "file://"+origin, weights.Settings{}, "seed")
	digest, file := f.push("model", size)
	f.fetch(digest, "seed")
	must(b, os.RemoveAll(origin))
	var plain, peer time.Duration
	for b.Loop() {
		plain += cpuTime(b, func() { plainDownload(b, f.runnerPath("seed", digest, file)) })
		dir := b.TempDir()
		stop := f.start("receiver", dir)
		peer += cpuTime(b, func() { f.fetch(digest, "receiver") })
		stop()
		must(b, os.RemoveAll(dir))
	}
	gigabytes := float64(b.N) * size / 1e9
	b.ReportMetric(plain.Seconds()/gigabytes, "plain-cpu-s/GB")
	b.ReportMetric(peer.Seconds()/gigabytes, "peer-cpu-s/GB")
	b.ReportMetric(peer.Seconds()/plain.Seconds(), "cpu-ratio")
	b.ReportMetric(peakMiB(b), "peak-MiB")
}

func plainDownload(b *testing.B, path string) {
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { http.ServeFile(w, r, path) }))
	defer server.Close()
	response, err := server.Client().Get(server.URL)
	must(b, err)
	defer response.Body.Close()
	out, err := os.Create(filepath.Join(b.TempDir(), "plain"))
	must(b, err)
	_, err = io.Copy(io.MultiWriter(out, sha256.New()), response.Body)
	must(b, errors.Join(err, out.Sync(), out.Close()))
}

func cpuTime(b *testing.B, run func()) time.Duration {
	var before, after syscall.Rusage
	must(b, syscall.Getrusage(syscall.RUSAGE_SELF, &before))
	run()
	must(b, syscall.Getrusage(syscall.RUSAGE_SELF, &after))
	return time.Duration(after.Utime.Nano() + after.Stime.Nano() - before.Utime.Nano() - before.Stime.Nano())
}

func peakMiB(b *testing.B) (mib float64) {
	status, err := os.ReadFile("/proc/self/status")
	must(b, err)
	_, kib, _ := strings.Cut(string(status), "VmHWM:")
	_, err = fmt.Sscan(kib, &mib)
	must(b, err)
	return mib / 1024
}

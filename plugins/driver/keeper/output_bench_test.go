package keeper

import (
	"bytes"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/plugins/driver/allocdir"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/keeper/mask"
	"github.com/gangd/gangd/plugins/driver/lane"
)

var logMegabytes = flag.Int("log-mb", 100, "how many MB BenchmarkLog prints")

// BenchmarkLog measures how fast a rank's output reaches the lane's file, Nomad's FIFO and a file store, with a
// secret to mask. The baseline copies the same output through a pipe into one file, and syncs that file.
func BenchmarkLog(b *testing.B) {
	source := filepath.Join(b.TempDir(), "printed")
	writeSampleOutput(b, source)
	var plain, logged, cpu time.Duration
	for b.Loop() {
		began := time.Now()
		mustSucceed(b, exec.Command("sh", "-c", `cat "$0" | cat >"$1" && sync "$1"`, source, filepath.Join(b.TempDir(), "copy")).Run())
		plain += time.Since(began)

		began = time.Now()
		cpuBefore := processCPUTime(b)
		printToLog(b, source)
		logged += time.Since(began)
		cpu += processCPUTime(b) - cpuBefore
	}
	b.ReportMetric(plain.Seconds()/float64(b.N), "plain-s")
	b.ReportMetric(logged.Seconds()/float64(b.N), "gangd-s")
	b.ReportMetric(cpu.Seconds()/float64(b.N), "gangd-cpu-s")
	b.ReportMetric(logged.Seconds()/plain.Seconds(), "ratio")
}

func mustSucceed(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

// writeSampleOutput writes lines of 100 bytes.
func writeSampleOutput(b *testing.B, path string) {
	megabyte := bytes.Repeat(fmt.Appendf(nil, "%-99s\n", "epoch 3 step 1200 loss 0.4821 lr 0.0003 grad_norm 1.27 tokens_per_second 48211"), 10_000)
	file, err := os.Create(path)
	mustSucceed(b, err)
	defer file.Close()
	for range *logMegabytes {
		_, err := file.Write(megabyte)
		mustSucceed(b, err)
	}
	mustSucceed(b, file.Sync())
}

func processCPUTime(b *testing.B) time.Duration {
	var usage unix.Rusage
	mustSucceed(b, unix.Getrusage(unix.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// printToLog returns once the store has the whole log.
func printToLog(b *testing.B, source string) {
	fifo := filepath.Join(b.TempDir(), "stdout.fifo")
	mustSucceed(b, unix.Mkfifo(fifo, 0o600))
	collector, err := os.OpenFile(fifo, os.O_RDWR, 0)
	mustSucceed(b, err)
	defer collector.Close()
	go io.Copy(io.Discard, collector)

	o := newOutput(lane.Dir(b.TempDir()), lane.Config{StdoutPath: fifo, AllocDir: allocdir.Dir(b.TempDir())}, hclog.NewNullLogger())
	o.secrets.Store(mask.New("hf_0123456789abcdefghijklmnopqrstuvwx"))
	o.run(b.Context())
	o.gangLog.observe(b.Context(), machine.Dispatch{Run: &linkpb.Run{Gang: "a", Attempt: 1, LogPrefix: "logs/", BlobUrl: "file://" + b.TempDir()}})
	rank, pipe, err := o.attach(0, "stdout")
	mustSucceed(b, err)
	program := exec.Command("cat", source)
	program.Stdout = pipe
	mustSucceed(b, program.Run())
	mustSucceed(b, pipe.Close())
	<-rank.done
	o.gangLog.switchTo(b.Context(), nil)
	o.gangLog.uploadGroup.Wait()
	o.flush(b.Context())
}

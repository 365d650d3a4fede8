package agent

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/video/media/mediatest"
	"github.com/gangd/gangd/internal/video/validation"
)

// TestMain lets this program stand in for the driver plugin as the decoder process.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == validation.Argument {
		os.Exit(validation.Main(os.Args[2:]))
	}
	m.Run()
}

// BenchmarkValidation measures the CPU time of a video from its request to its webhook. The unit "decodes" is the sum
// of the leader's and the node's time, divided by the time of plain ffmpeg.
func BenchmarkValidation(b *testing.B) {
	for _, clip := range mediatest.Clips {
		b.Run(clip.Name, func(b *testing.B) {
			path := clip.Write(b)
			for _, batch := range []int{8, 1} {
				b.Run(fmt.Sprint("batch=", batch), func(b *testing.B) { benchmarkValidation(b, clip, path, batch) })
			}
		})
	}
}

func benchmarkValidation(b *testing.B, clip mediatest.Clip, path string, batch int) {
	const nodes = 16
	bench := newLoadBench(b)
	decoder := new(recordingDecoder)
	bench.simulateInProcess(nodes, bench.offerClip(clip, path, batch, decoder.decode))
	bench.start()
	bench.await("the nodes are ready", func() bool { return bench.readyNodes() == nodes-1 }, bench.describeUnreadyNodes)
	c := bench.newCustomer()

	var plain time.Duration
	for b.Loop() {
		plain += mediatest.FFmpeg(b, "-i", path, "-f", "null", "-")
		c.order()
		for until := time.Now().Add(5 * time.Minute); len(c.pending()) > 0 && time.Now().Before(until); {
			time.Sleep(200 * time.Millisecond) // on a busy machine, one decode takes longer than testTimeout
		}
		c.awaitEvents()
	}
	node := time.Duration(decoder.used.Load()).Seconds() / float64(b.N)
	ffmpeg := plain.Seconds() / float64(b.N)

	// During one real decode, the leader's heartbeats cost more CPU time than the video. The leader is therefore
	// measured at the peak rate, which one machine reaches only by replaying the decoder's result.
	decoder.replay.Store(true)
	before := bench.agentCPU()
	callAtRate(15, c.order)
	c.awaitEvents()
	leader := (bench.agentCPU() - before).Seconds() / float64(len(c.ordered)-b.N)

	c.checkVideos()
	if bench.metric(`place="agent"`) > 0 {
		b.Fatal("the agent decoded a video", bench.warnings())
	}
	b.ReportMetric(1000*leader, "leader-ms/op")
	b.ReportMetric(1000*node, "node-ms/op")
	b.ReportMetric(1000*ffmpeg, "ffmpeg-ms/op")
	b.ReportMetric((leader+node)/ffmpeg, "decodes/op")
}

// recordingDecoder measures validation.Serve, one job at a time, and can then replay its last result.
type recordingDecoder struct {
	used   atomic.Int64 // nanoseconds of CPU time, including the simulated nodes' heartbeats
	last   atomic.Pointer[bytes.Buffer]
	replay atomic.Bool
}

func (d *recordingDecoder) decode(ctx context.Context, job []byte, result io.Writer) error {
	if d.replay.Load() {
		_, err := result.Write(d.last.Load().Bytes())
		return err
	}
	recorded := new(bytes.Buffer)
	before := cpuWithChildren()
	err := validation.Serve(ctx, job, io.MultiWriter(result, recorded))
	d.used.Add(cpuWithChildren() - before)
	d.last.Store(recorded)
	return err
}

func cpuWithChildren() (nanoseconds int64) {
	for _, who := range []int{syscall.RUSAGE_SELF, syscall.RUSAGE_CHILDREN} {
		var usage syscall.Rusage
		_ = syscall.Getrusage(who, &usage) // the arguments are valid
		nanoseconds += usage.Utime.Nano() + usage.Stime.Nano()
	}
	return nanoseconds
}

func (b *loadBench) agentCPU() time.Duration {
	var used unix.Timespec
	b.must(unix.ClockGettime(int32(^b.agent.Process.Pid<<3|2), &used)) // as clock_getcpuclockid(3)
	return time.Duration(used.Nano())
}

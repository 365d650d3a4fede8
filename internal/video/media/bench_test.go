package media_test

import (
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/video/media"
	"github.com/gangd/gangd/internal/video/media/mediatest"
)

func cpuWithChildren() (sum time.Duration) {
	for _, who := range []int{syscall.RUSAGE_SELF, syscall.RUSAGE_CHILDREN} {
		var usage syscall.Rusage
		syscall.Getrusage(who, &usage)
		sum += time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
	}
	return sum
}

// BenchmarkInspect compares the CPU time of Inspect with that of a plain decode.
func BenchmarkInspect(b *testing.B) {
	for _, clip := range mediatest.Clips {
		for _, clip.Preset = range []string{clip.Preset, "ultrafast"} {
			b.Run(clip.Name+"/"+clip.Preset, func(b *testing.B) {
				file, err := os.Open(clip.Write(b))
				if err != nil {
					b.Fatal(err)
				}
				defer file.Close()
				var plain, used time.Duration
				for b.Loop() {
					plain += mediatest.FFmpeg(b, "-i", file.Name(), "-f", "null", "-")
					before := cpuWithChildren()
					r, err := media.Inspect(b.Context(), file, media.Options{Want: clip.Want(), Images: true})
					used += cpuWithChildren() - before
					if err != nil || len(r.Faults) > 0 {
						b.Fatal(err, r.Faults)
					}
				}
				b.ReportMetric(used.Seconds()/float64(b.N), "cpu-s/op")
				b.ReportMetric(used.Seconds()/plain.Seconds(), "decodes/op")
			})
		}
	}
}

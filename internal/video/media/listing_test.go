package media

import (
	"errors"
	"slices"
	"strings"
	"testing"
)

const (
	frameLog = `  Duration: 00:00:00.08, start: 0.000000
n:   0 pts:      0 pts_time:0 fmt:yuv420p sar:1/1 s:64x36 i:P
n:   1 pts:  40000 pts_time:0.04 fmt:yuv420p sar:1/1 s:64x36 i:P
`
	packetList = "#tb 0: 1/25\n#media_type 0: video\n#codec_id 0: h264\n0, 0, 0, 1, 9, 0x0\n0, 1, 1, 1, 9, 0x0\n"
)

func TestReadListings_RejectsInconsistentOutput(t *testing.T) {
	for _, c := range []struct{ old, new, wantMessage string }{
		{"h264\n", "h264\n0, 0, 0, 1, 9\n", "2 of 3"},
		{"h264\n", "h264\n" + strings.Repeat("1, 0, 0, 1, 9\n", maxPackets), "50000"},
		{"00:00:00.08", "10:00:00.00", "36000.0 s"},
		{"fmt:", "", "no frames"},
		{"s:64", "s:9223372036854775807", "807x36"},
		{"40000", "-1", "timestamp"},
		{"40000", "1e300", "24h"},
		{"1/25", "90000/1", "24h"},
	} {
		edit := strings.NewReplacer(c.old, c.new).Replace
		if _, _, err := readListings(edit(frameLog), edit(frameLog), edit(packetList), mp4); !errors.Is(err, ErrUnreadable) || !strings.Contains(err.Error(), c.wantMessage) {
			t.Errorf("%v, want %q", err, c.wantMessage)
		}
	}
}

func FuzzReadListings(f *testing.F) {
	f.Add(frameLog, packetList)
	f.Fuzz(func(t *testing.T, log, packets string) {
		c, times, err := readListings(log, log, packets, mp4)
		if err == nil && (c.frames != len(times) || c.size.X*c.size.Y > maxPixels || c.duration < times[c.frames-1] || c.duration > maxLength || !slices.IsSorted(times)) {
			t.Errorf("accepted an inconsistent clip %+v with frame times %v", c, times)
		}
	})
}

package media

import (
	"image"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"
)

var (
	// These patterns match ffmpeg's log, in which times are in microseconds.
	frameLine    = regexp.MustCompile(`n: *(\d+) pts: *(\S+) .*? fmt:(\w+) .*? s:(\d+)x(\d+) `)
	cutLine      = regexp.MustCompile(`frame:\d+ +pts:(\d{1,11}) `)
	durationLine = regexp.MustCompile(`(?m)^  Duration: (\d+):(\d+):([\d.]+), `)
	// This pattern matches ffmpeg's framecrc output, in which the video is stream 0.
	trackHeader = regexp.MustCompile(`#tb \d+: (\d+)/([1-9]\d*)\n#media_type \d+: video\n#codec_id \d+: (\w+)`)
)

// readListings checks ffmpeg's log of frames against its list of packets. It returns a clip without
// samples, and the time of each frame.
func readListings(header, log, packets, kind string) (clip, []time.Duration, error) {
	tracks := trackHeader.FindAllStringSubmatch(packets, -1)
	if len(tracks) != 1 {
		return clip{}, nil, unreadable("found %d video tracks, expected one", len(tracks))
	}
	c, times, err := readFrames(log)
	if err != nil {
		return clip{}, nil, err
	}
	packetCount := 0
	videoPackets := 0
	lastPTS := math.Inf(-1)
	lastTicks := 0.0
	for line := range strings.Lines(packets) {
		if fields := strings.Split(line, ","); len(fields) > 4 { // stream, DTS, PTS, duration, size
			packetCount++
			if fields[0] != "0" {
				continue
			}
			videoPackets++
			if parseNumber(fields[2]) >= lastPTS {
				lastPTS = parseNumber(fields[2])
				lastTicks = max(0, parseNumber(fields[3]))
			}
		}
	}
	lengthSeconds := times[c.frames-1].Seconds() + lastTicks*parseNumber(tracks[0][1])/parseNumber(tracks[0][2])
	switch {
	case packetCount >= maxPackets:
		return clip{}, nil, unreadable("more than %d video and audio packets", maxPackets)
	case kind == mp4 && c.frames < videoPackets: // WebM has packets that are never shown
		return clip{}, nil, unreadable("decoded %d of %d frames", c.frames, videoPackets)
	case !(lengthSeconds <= maxLength.Seconds()):
		return clip{}, nil, unreadable("the duration exceeds %v", maxLength)
	}
	for _, m := range durationLine.FindAllStringSubmatch(header, -1) {
		if declared := 3600*parseNumber(m[1]) + 60*parseNumber(m[2]) + parseNumber(m[3]); declared > 1.1*lengthSeconds+1 { // the audio may be slightly longer
			return clip{}, nil, unreadable("the declared duration is %.1f s, but the frames cover %.1f s", declared, lengthSeconds)
		}
	}
	c.codec = tracks[0][3]
	c.duration = seconds(lengthSeconds)
	return c, times, nil
}

// readFrames parses ffmpeg's log of frames. It returns a clip with the size and frame count, and the time of each frame.
func readFrames(log string) (c clip, times []time.Duration, err error) {
	last := 0.0
	for line := range strings.Lines(log) {
		m := frameLine.FindStringSubmatch(line)
		if m == nil {
			continue
		}
		at := parseNumber(m[2]) / 1e6
		size := image.Pt(int(parseNumber(m[4])), int(parseNumber(m[5])))
		if c.frames == 0 {
			c.size = size
			c.pixelFormat = m[3]
		}
		switch {
		case size.X < 1 || size.Y < 1 || size.X > maxPixels/size.Y:
			return clip{}, nil, unreadable("unsupported frame size %sx%s", m[4], m[5])
		case size != c.size:
			return clip{}, nil, unreadable("the frame size changes from %dx%d to %dx%d", c.size.X, c.size.Y, size.X, size.Y)
		case m[1] != strconv.Itoa(c.frames): // ffmpeg restarted its filters, and with them the sampling
			return clip{}, nil, unreadable("the format changes at frame %d", c.frames)
		case !(at >= last):
			return clip{}, nil, unreadable("frame %d has an out-of-order timestamp", c.frames)
		case at > maxLength.Seconds():
			return clip{}, nil, unreadable("the duration exceeds %v", maxLength)
		}
		c.frames++
		last = at
		times = append(times, seconds(at))
	}
	if c.frames == 0 {
		return clip{}, nil, unreadable("no frames")
	}
	return c, times, nil
}

// readCuts returns the times of the scene cuts in ffmpeg's log.
func readCuts(log string) (times []time.Duration) {
	for _, m := range cutLine.FindAllStringSubmatch(log, -1) {
		times = append(times, seconds(parseNumber(m[1])/1e6))
	}
	return times
}

// parseNumber parses a decimal number. It returns 0 for invalid text.
func parseNumber(text string) float64 {
	n, _ := strconv.ParseFloat(strings.TrimSpace(text), 64)
	return n
}

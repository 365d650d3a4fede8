package media

import (
	"fmt"
	"image"
	"math/rand/v2"
	"testing"
	"time"
)

// numberedSource is a source whose frames show their number in binary, too faintly to be scene cuts.
const numberedSource = "color=s=64x16:r=100,geq=lum='116+20*mod(floor(N/pow(2,floor(X/8))),2)':cb=128:cr=128"

func frameNumber(img image.Image) (n int) {
	for bit := range 8 {
		_, green, _, _ := img.At(8*bit+4, 8).RGBA()
		n |= int(green>>15) << bit
	}
	return n
}

func TestInspect_SamplesEveryScene(t *testing.T) {
	for seed := range uint64(12) {
		random := rand.New(rand.NewPCG(seed, 0))
		name := []string{"a.mp4", "a.webm", "a.gif"}[seed%3]
		delays := [][]time.Duration{{20}, {40, 30}, {20, 20, 20, 30, 490, 500}, {20, 100, 500, 3000}}[seed%4]
		times := []time.Duration{0}
		pts := "0"
		for i := range 40 + random.IntN(40) {
			times = append(times, times[i]+delays[random.IntN(len(delays))]*time.Millisecond)
			pts += fmt.Sprintf("+eq(N,%d)*%d", i+1, times[i+1].Milliseconds())
		}
		o := Options{Images: true, Interval: []time.Duration{100e6, 500e6, 730e6}[random.IntN(3)]}
		o.Want.Seconds = times[len(times)-1].Seconds() * float64(random.IntN(2))
		// Matroska keeps variable frame rates with every version's defaults.
		path := generateVideo(t, "a.mkv", numberedSource, "-vf", fmt.Sprintf("trim=end_frame=%d,settb=1/1000,setpts='%s'", len(times), pts), "-enc_time_base", "1/100", "-bf", "0", "-qp", "5")
		args := map[string][]string{"a.mp4": {"-c", "copy"}, "a.webm": {"-c:v", "libvpx", "-enc_time_base", "1/100"}, "a.gif": {"-pix_fmt", "gray", "-enc_time_base", "1/100", "-final_delay", "2"}}[name]
		r := inspectFile(t, generateVideo(t, name, numberedSource, append([]string{"-i", path, "-map", "1"}, args...)...), o)
		last := -1
		for _, s := range r.Samples {
			n := frameNumber(decodeJPEG(t, s.JPEG))
			if n <= last || last < 0 && n > 0 || s.At != times[n] || times[n]-times[last+1] >= o.Interval {
				t.Fatalf("seed %d, %+v: frame %d at %v follows frame %d of %v", seed, o, n, s.At, last, times)
			}
			last = n
		}
		if last != len(times)-1 {
			t.Errorf("seed %d: the last sample is frame %d of %d; %v", seed, last, len(times), r.Faults)
		}
	}
}

func TestInspect_SamplesABoundedNumberOfCuts(t *testing.T) {
	const flashes = "color=black:s=32x32:r=10:d=100,negate=enable='eq(mod(n,5),2)'"
	r := inspectFile(t, generateVideo(t, "a.mp4", flashes, "-preset", "ultrafast"), Options{Images: true, Interval: time.Hour})
	if len(r.Samples) != maxCuts+2 || r.Samples[1].At != 200*time.Millisecond || frameNumber(decodeJPEG(t, r.Samples[1].JPEG))&1 == 0 {
		t.Errorf("got %d samples, want maxCuts+2, of which the second is the first flash", len(r.Samples))
	}
}

package media

import (
	"image"
	"image/color"
	"image/draw"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

func codes(faults []Fault) []FaultCode {
	var out []FaultCode
	for _, f := range faults {
		out = append(out, f.Code)
	}
	return out
}

func TestWhetherItIsWhatWasAskedFor(t *testing.T) {
	wan := Clip{Width: 1280, Height: 720, Frames: 81, Duration: 5062500 * time.Microsecond, Samples: moving(8)}
	for _, c := range []struct {
		want   Want
		faults []FaultCode
	}{
		{Want{}, nil},
		{Want{1280, 720, 5, 80}, nil},
		{Want{Seconds: 4.83}, nil},
		{Want{Seconds: 4.8}, []FaultCode{WrongLength}},
		{Want{Seconds: 5.4}, []FaultCode{WrongLength}},
		{Want{Width: 720}, []FaultCode{WrongSize}},
		{Want{720, 1280, 10, 160}, []FaultCode{WrongSize, WrongLength, TooFewFrames}},
	} {
		if got := wan.Check(c.want); !slices.Equal(codes(got), c.faults) {
			t.Errorf("%+v: %v", c.want, got)
		}
	}
	short := Clip{Frames: 10, Duration: 500 * time.Millisecond, Samples: moving(2)}
	if got := short.Check(Want{Seconds: 0.45}); len(got) != 0 {
		t.Errorf("a frame too many: %v", got)
	}
	slow := Clip{Frames: 2, Duration: 10 * time.Second, Samples: moving(2)}
	if got := slow.Check(Want{Seconds: 5}); len(got) != 1 {
		t.Errorf("two frames, as long as ten: %v", got)
	}
}

var screen = image.Rect(0, 0, 640, 360)

func plain(c color.Color) *image.RGBA {
	img := image.NewRGBA(screen)
	draw.Draw(img, screen, image.NewUniform(c), image.Point{}, draw.Src)
	return img
}

func spot(img *image.RGBA, x, y, edge int, c color.Color) *image.RGBA {
	draw.Draw(img, image.Rect(x, y, x+edge, y+edge), image.NewUniform(c), image.Point{}, draw.Src)
	return img
}

// noisy adds up to so much to each colour of each pixel, or takes it away.
func noisy(img *image.RGBA, much int, seed uint64) *image.RGBA {
	random := rand.New(rand.NewPCG(seed, 0))
	for i := range img.Pix {
		if i%4 != 3 {
			img.Pix[i] = uint8(min(max(int(img.Pix[i])+random.IntN(2*much+1)-much, 0), 255))
		}
	}
	return img
}

// moving are samples in which a small thing moves.
func moving(n int) []Sample {
	return samples(n, func(i int) *image.RGBA { return spot(plain(color.Gray{90}), 20+30*i, 100, 20, color.White) })
}

func samples(n int, img func(i int) *image.RGBA) []Sample {
	out := make([]Sample, n)
	for i := range out {
		out[i].Image = img(i)
	}
	return out
}

func TestWhetherThereIsAnythingToSee(t *testing.T) {
	grey := color.Gray{90}
	for name, c := range map[string]struct {
		img   func(i int) *image.RGBA
		fault FaultCode
	}{
		"black":                      {func(int) *image.RGBA { return plain(color.Black) }, Black},
		"black with noise":           {func(i int) *image.RGBA { return noisy(plain(color.Black), 12, uint64(i)) }, Black},
		"a flash in the dark":        {func(i int) *image.RGBA { return plain(color.Gray{uint8(i / 3 * 200)}) }, ""},
		"a star that moves at night": {func(i int) *image.RGBA { return spot(plain(color.Black), 20+20*i, 50, 5, color.White) }, ""},
		"a dark room":                {func(i int) *image.RGBA { return spot(plain(color.Gray{6}), 100+20*i, 100, 100, color.Gray{25}) }, ""},
		"grey":                       {func(int) *image.RGBA { return plain(grey) }, Frozen},
		"a photograph":               {func(int) *image.RGBA { return spot(plain(grey), 100, 100, 100, color.White) }, Frozen},
		"a photograph with noise":    {func(i int) *image.RGBA { return noisy(spot(plain(grey), 100, 100, 100, color.White), 12, uint64(i)) }, Frozen},
		"a candle that flickers":     {func(i int) *image.RGBA { return spot(plain(grey), 300, 200, 10, color.Gray{uint8(150 + 50*(i%2))}) }, ""},
		"a slow dawn":                {func(i int) *image.RGBA { return plain(color.Gray{uint8(90 + 3*i)}) }, ""},
	} {
		var want []FaultCode
		if c.fault != "" {
			want = []FaultCode{c.fault}
		}
		if got := (Clip{Samples: samples(4, c.img)}).Check(Want{}); !slices.Equal(codes(got), want) {
			t.Errorf("%s: %v, want %v", name, got, want)
		}
	}
	if got := (Clip{Samples: moving(1)}).Check(Want{}); len(got) != 1 || got[0].Code != Frozen {
		t.Errorf("a single frame: %v", got)
	}
}

// The same, after a codec has been at it.
func TestVideosWithNothingToSee(t *testing.T) {
	for source, want := range map[string]FaultCode{
		"color=black:s=320x180:r=8:d=1,noise=alls=8:allf=t":                    Black,
		"testsrc2=s=320x180:r=8:d=1,select='eq(n,0)',loop=7:1:0,setpts=N/8/TB": Frozen,
		"testsrc2=s=320x180:r=8:d=1,lutyuv=y='16+(val-16)/10':u='128':v='128'": "",
	} {
		clip, err := Examine(t.Context(), made(t, "a.mp4", source, "-c:v", "libx264"), 4)
		if err != nil {
			t.Error(err)
			continue
		}
		if got := clip.Check(Want{}); (want == "") != (len(got) == 0) || want != "" && got[0].Code != want {
			t.Errorf("%s: %v, want %q", source, got, want)
		}
	}
}

const found = `{"frames": [
	{"media_type": "video", "best_effort_timestamp_time": "0.080000", "pkt_duration_time": "0.040000", "width": 64, "height": 36, "side_data_list": [{}]},
	{"media_type": "audio", "best_effort_timestamp_time": "0.000000"},
	{"media_type": "video", "best_effort_timestamp_time": "0.120000", "duration_time": "0.040000", "width": 64, "height": 36}],
	"streams": [{"codec_type": "video", "nb_frames": "2", "nb_read_packets": "2"}, {"codec_type": "audio", "nb_read_packets": "1"}],
	"format": {"duration": "0.160000"}}`

func TestWhatFFprobeSays(t *testing.T) {
	got, times, err := readAnswer([]byte(found))
	if err != nil || got.Width != 64 || got.Height != 36 || got.Frames != 2 || got.Duration != 80*time.Millisecond || !slices.Equal(times, []time.Duration{0, 40 * time.Millisecond}) {
		t.Errorf("got %+v, %v, %v", got, times, err)
	}
	turned := strings.Replace(found, `"nb_frames"`, `"side_data_list": [{"rotation": -90}], "nb_frames"`, 1)
	if got, _, err := readAnswer([]byte(turned)); err != nil || got.Width != 36 || got.Height != 64 {
		t.Errorf("a video that is turned: %+v, %v", got, err)
	}
	for _, c := range []struct{ old, new, says string }{
		{`{"frames"`, `frames`, "ffprobe"},
		{`"nb_frames": "2"`, `"nb_frames": "3"`, "2 of 3"},
		{`"nb_read_packets": "1"`, `"nb_read_packets": "50000"`, "50000"},
		{`{"codec_type": "audio"`, `{"codec_type": "video"`, "2 video tracks"},
		{`"media_type": "video"`, `"media_type": "subtitle"`, "no frames"},
		{`"width": 64`, `"width": 9223372036854775807`, "807x36"},
		{`"width": 64`, `"width": 32`, "32x36 to 64x36"},
		{`"0.120000"`, `"0.070000"`, "timestamp"},
		{`"0.120000"`, `"1e300"`, "24h"},
		{`{"duration": "0.160000"}`, `{"duration": "36000"}`, "36000.0 s"},
	} {
		count := 1
		if strings.Contains(c.says, "no frames") {
			count = -1
		}
		if _, _, err := readAnswer([]byte(strings.Replace(found, c.old, c.new, count))); err == nil || !strings.Contains(err.Error(), c.says) {
			t.Errorf("with %s: %v, want %q", c.new, err, c.says)
		}
	}
}

func FuzzReadAnswer(f *testing.F) {
	f.Add([]byte(found))
	f.Add([]byte(`{"frames": [{"media_type": "video", "best_effort_timestamp_time": "-1e308"}], "streams": [{}]}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		clip, times, err := readAnswer(text)
		if err != nil {
			return
		}
		if clip.Frames < 1 || clip.Frames != len(times) || clip.Width < 1 || clip.Height < 1 || clip.Width*clip.Height > maxPixels ||
			clip.Duration < times[len(times)-1] || clip.Duration > maxLength || times[0] != 0 || !slices.IsSorted(times) {
			t.Errorf("got %+v, %v", clip, times)
		}
	})
}

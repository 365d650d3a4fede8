package media

import (
	"fmt"
	"image"
	"image/color"
	"image/draw"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

func defectCodes(defects []Defect) []DefectCode {
	var out []DefectCode
	for _, defect := range defects {
		out = append(out, defect.Code)
	}
	return out
}

func TestDefects_SizeLengthAndFrameCount(t *testing.T) {
	wan := clip{size: image.Pt(1280, 720), frames: 81, duration: 5062500 * time.Microsecond, stills: movingSamples(8)}
	for _, c := range []struct {
		want   Want
		faults []DefectCode
	}{
		{Want{}, nil},
		{Want{1280, 720, 5, 80}, nil},
		{Want{Seconds: 4.83}, nil},
		{Want{Seconds: 4.8}, []DefectCode{WrongLength}},
		{Want{Seconds: 5.4}, []DefectCode{WrongLength}},
		{Want{Width: 720}, []DefectCode{WrongSize}},
		{Want{720, 1280, 10, 160}, []DefectCode{WrongSize, WrongLength, TooFewFrames}},
	} {
		if got := wan.defects(c.want); !slices.Equal(defectCodes(got), c.faults) {
			t.Errorf("%+v: %v", c.want, got)
		}
	}
	short := clip{size: screen.Max, frames: 10, duration: 500 * time.Millisecond, stills: movingSamples(2)}
	if got := short.defects(Want{Seconds: 0.45}); len(got) != 0 {
		t.Errorf("defects of a clip with one extra frame = %v, want none", got)
	}
	slow := clip{size: screen.Max, frames: 2, duration: 10 * time.Second, stills: movingSamples(2)}
	if got := slow.defects(Want{Seconds: 5}); len(got) != 1 {
		t.Errorf("defects of two frames that last 10 s = %v, want only the wrong length", got)
	}
}

var screen = image.Rect(0, 0, 640, 360)

func solidImage(c color.Color) *image.RGBA {
	img := image.NewRGBA(screen)
	draw.Draw(img, screen, image.NewUniform(c), image.Point{}, draw.Src)
	return img
}

func drawSquare(img *image.RGBA, x, y, edge int, c color.Color) *image.RGBA {
	draw.Draw(img, image.Rect(x, y, x+edge, y+edge), image.NewUniform(c), image.Point{}, draw.Src)
	return img
}

// addNoise adds a random value of up to ±amplitude to each color channel of each pixel.
func addNoise(img *image.RGBA, amplitude int, seed uint64) *image.RGBA {
	random := rand.New(rand.NewPCG(seed, 0))
	for i := range img.Pix {
		if i%4 != 3 {
			img.Pix[i] = uint8(min(max(int(img.Pix[i])+random.IntN(2*amplitude+1)-amplitude, 0), 255))
		}
	}
	return img
}

// movingSamples returns samples in which a small square moves.
func movingSamples(n int) []still {
	return samples(n, func(i int) *image.RGBA { return drawSquare(solidImage(color.Gray{90}), 20+30*i, 100, 20, color.White) })
}

func samples(n int, img func(i int) *image.RGBA) []still {
	out := make([]still, n)
	for i := range out {
		out[i] = still{at: time.Duration(i) * time.Second, icon: scaled(img(i), iconRect.Max)}
	}
	return out
}

func TestDefects_BlackAndFrozen(t *testing.T) {
	grey := color.Gray{90}
	for name, c := range map[string]struct {
		img   func(i int) *image.RGBA
		fault DefectCode
	}{
		"black":                      {func(int) *image.RGBA { return solidImage(color.Black) }, Black},
		"black with noise":           {func(i int) *image.RGBA { return addNoise(solidImage(color.Black), 12, uint64(i)) }, Black},
		"a flash in the dark":        {func(i int) *image.RGBA { return solidImage(color.Gray{uint8(i / 3 * 200)}) }, ""},
		"a star that moves at night": {func(i int) *image.RGBA { return drawSquare(solidImage(color.Black), 20+20*i, 50, 5, color.White) }, ""},
		"a dark room": {func(i int) *image.RGBA {
			return drawSquare(solidImage(color.Gray{6}), 100+20*i, 100, 100, color.Gray{25})
		}, ""},
		"grey":         {func(int) *image.RGBA { return solidImage(grey) }, Frozen},
		"a photograph": {func(int) *image.RGBA { return drawSquare(solidImage(grey), 100, 100, 100, color.White) }, Frozen},
		"a photograph with noise": {func(i int) *image.RGBA {
			return addNoise(drawSquare(solidImage(grey), 100, 100, 100, color.White), 12, uint64(i))
		}, Frozen},
		"a candle that flickers": {func(i int) *image.RGBA {
			return drawSquare(solidImage(grey), 300, 200, 10, color.Gray{uint8(150 + 50*(i%2))})
		}, ""},
		"a slow dawn": {func(i int) *image.RGBA { return solidImage(color.Gray{uint8(90 + 3*i)}) }, ""},
	} {
		var want []DefectCode
		if c.fault != "" {
			want = []DefectCode{c.fault}
		}
		if got := (clip{size: screen.Max, stills: samples(4, c.img)}).defects(Want{}); !slices.Equal(defectCodes(got), want) {
			t.Errorf("%s: %v, want %v", name, got, want)
		}
	}
	if got := (clip{size: screen.Max, stills: movingSamples(1)}).defects(Want{}); len(got) != 1 || got[0].Code != Frozen {
		t.Errorf("defects of a single frame = %v, want frozen", got)
	}
}

func TestInspect_DefectsAndWarnings(t *testing.T) {
	const black = "drawbox=c=black:t=fill"
	crossing := func(pixels int, subject, background string) string {
		return fmt.Sprintf("scale=%[1]d:%[1]d,drawbox=c=%s:t=fill,pad=1600:720:800:300:%s,crop=1280:720:8*n:0", pixels, subject, background)
	}
	for name, c := range map[string]struct {
		filter         string
		fault, warning DefectCode
	}{
		"noisy black":                   {black + ",noise=alls=8:allf=t", Black, ""},
		"black after a frame":           {black + ":enable='gt(n,0)'", Black, ""},
		"black after half a second":     {black + ":enable='gt(t,0.5)'", Black, ""},
		"strip at two edges":            {black + ":w=iw*0.95:h=ih*0.95", Black, ""},
		"strip at the top":              {black + ":y=16", Black, ""},
		"frozen":                        {"trim=end_frame=1,loop=39:1:0,setpts=N/8/TB", Frozen, ""},
		"gray after a frame":            {"drawbox=c=gray:t=fill:enable='gt(n,0)'", Frozen, ""},
		"frozen after three frames":     {"trim=end_frame=3,tpad=stop=37:stop_mode=clone", "", MostlyStill},
		"held last second":              {"trim=end_frame=32,tpad=stop=8:stop_mode=clone", "", ""},
		"fade to white":                 {"fade=out:st=2:d=2:c=white", "", ""},
		"wide strip":                    {black + ":h=ih*0.8", "", MostlyBlack},
		"black after a third":           {black + ":enable='gt(t,1.7)'", "", MostlyBlack},
		"late fade in":                  {"fade=in:st=4:d=1", "", MostlyBlack},
		"fades":                         {"fade=in:d=2,fade=out:st=2:d=2", "", ""},
		"night":                         {"lutyuv=y='16+(val-16)/10':u=128:v=128", "", ""},
		"letterbox":                     {"scale=320:80,pad=320:180:0:50", "", ""},
		"small subject":                 {"scale=12:12,hue=h=90*t,pad=320:180:150:80", "", ""},
		"dot of four pixels":            {"scale=4:4,drawbox=c=white:t=fill,pad=1600:720:800:300,crop=1280:720:8*n:0", "", ""},
		"distant bird":                  {crossing(6, "0x5090b0", "0x87ceeb") + ",fade=in:d=0.5", "", ""},
		"faint subject on white":        {crossing(10, "white", "0xe6e6e6") + ",fade=in:d=0.5", "", ""},
		"distant bird above the ground": {crossing(6, "0x5090b0", "0x87ceeb") + ",drawbox=c=green:t=fill:y=680", "", ""},
		"faint subject on gray":         {crossing(6, "0xd0d0d0", "gray"), "", ""},
		"dim subject on black":          {crossing(6, "0x404040", "black"), "", ""},
		"dim subject on near black":     {crossing(4, "0x282828", "0x0b0b0b"), "", ""},
		"dim subject below a dark band": {crossing(6, "0x303030", "black") + ",drawbox=c=0x0b0b0b:t=fill:h=200", "", ""},
		"noisy gray":                    {"scale=1280:720,drawbox=c=gray:t=fill,noise=alls=12:allf=t", Frozen, ""},
		"gray below a strip":            {"drawbox=c=gray:t=fill:y=16", "", MostlyBlack},
		"white but for its ends":        {"drawbox=c=white:t=fill:enable='between(n,1,38)'", "", MostlyBlack},
		"small subject in a corner":     {"scale=12:12,hue=h=90*t,pad=320:180:2:2", "", ""},
	} {
		r := inspectFile(t, generateVideo(t, "a.mp4", "testsrc2=s=320x180:r=8:d=5,"+c.filter, "-preset", "veryfast"), Options{Want: Want{Seconds: 5}})
		if got, want := fmt.Sprint(defectCodes(r.Faults), defectCodes(r.Warnings)), fmt.Sprintf("[%s] [%s]", c.fault, c.warning); got != want {
			t.Errorf("%s: %s, want %s", name, got, want)
		}
	}
}

func TestInspect_WarnsOfUnplayableFormats(t *testing.T) {
	for codec, args := range map[string][]string{"mpeg4": {"-c:v", "mpeg4"}, "h264": {"-pix_fmt", "yuv444p"}} {
		r := inspectFile(t, generateVideo(t, "a.mp4", "testsrc2=s=96x54:r=10:d=1", args...), Options{})
		if r.Codec != codec || !slices.Equal(defectCodes(r.Warnings), []DefectCode{Unplayable}) {
			t.Errorf("%v: codec %s, warnings %v; want the unplayable warning", args, r.Codec, r.Warnings)
		}
	}
}

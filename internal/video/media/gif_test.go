package media

import (
	"bytes"
	"errors"
	"image"
	"image/color"
	"image/gif"
	"strings"
	"testing"
	"time"
)

var (
	red, green, black = color.RGBA{255, 0, 0, 255}, color.RGBA{0, 255, 0, 255}, color.RGBA{0, 0, 0, 255}
	colors            = color.Palette{color.RGBA{}, red, green}
)

// gifFrame describes a frame that fills a rectangle of the canvas with one palette color.
type gifFrame struct {
	part     image.Rectangle
	color    uint8
	disposal byte
}

// encodeGIF returns a GIF of 8x8 pixels at 5 fps.
func encodeGIF(t testing.TB, frames ...gifFrame) []byte {
	t.Helper()
	g := gif.GIF{Config: image.Config{Width: 8, Height: 8, ColorModel: colors}}
	for _, f := range frames {
		img := image.NewPaletted(f.part, colors)
		for i := range img.Pix {
			img.Pix[i] = f.color
		}
		g.Image = append(g.Image, img)
		g.Delay = append(g.Delay, 20)
		g.Disposal = append(g.Disposal, f.disposal)
	}
	var b bytes.Buffer
	if err := gif.EncodeAll(&b, &g); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

var (
	wholeCanvas, leftHalf, rightHalf = image.Rect(0, 0, 8, 8), image.Rect(0, 0, 4, 8), image.Rect(4, 0, 8, 8)

	testFrames = []gifFrame{{wholeCanvas, 1, gif.DisposalNone}, {leftHalf, 2, gif.DisposalPrevious}, {rightHalf, 2, gif.DisposalBackground}, {leftHalf, 0, gif.DisposalNone}}
)

func TestDecodeGIF_CompositesFrames(t *testing.T) {
	got, err := decodeGIF(t.Context(), bytes.NewReader(encodeGIF(t, testFrames...)), newGrid(Options{Interval: 200 * time.Millisecond}))
	if err != nil {
		t.Fatal(err)
	}
	if got.codec != "gif" || got.size.X != 8 || got.size.Y != 8 || got.frames != 4 || got.duration != 800*time.Millisecond || len(got.stills) != 4 {
		t.Fatalf("clip = %+v, want an 8x8 GIF with 4 frames and 4 samples in 800ms", got)
	}
	for i, want := range [][2]color.RGBA{{red, red}, {green, red}, {red, green}, {red, black}} {
		s := got.stills[i]
		if left, right := s.icon.RGBAAt(8, 32), s.icon.RGBAAt(56, 32); left != want[0] || right != want[1] || s.at != time.Duration(i)*200*time.Millisecond {
			t.Errorf("frame %d, at %v: %v and %v, want %v", i, s.at, left, right, want)
		}
	}
}

func TestDecodeGIF_RejectsTruncatedFiles(t *testing.T) {
	whole := encodeGIF(t, testFrames...)
	for n := range whole {
		if _, err := decodeGIF(t.Context(), bytes.NewReader(whole[:n]), newGrid(Options{Interval: 200 * time.Millisecond})); !errors.Is(err, ErrUnreadable) {
			t.Errorf("decoding %d of %d bytes = %v, want ErrUnreadable", n, len(whole), err)
		}
	}
}

func TestDecodeGIF_RejectsMaliciousFiles(t *testing.T) {
	canvas := func(low, high byte) []byte {
		g := encodeGIF(t, testFrames...)
		copy(g[6:], []byte{low, high, low, high})
		return g
	}
	one := encodeGIF(t, testFrames[0])
	frame := one[13+3*4 : len(one)-1] // after the header and its four colors
	endless := append(append(canvas(0, 8)[:13+3*4], bytes.Repeat(frame, 1000)...), gifTrailer)
	for name, c := range map[string]struct {
		gif         []byte
		wantMessage string
	}{
		"a huge canvas":                 {canvas(0xff, 0xff), "65535x65535"},
		"an empty canvas":               {canvas(0, 0), "0x0"},
		"a canvas smaller than a frame": {canvas(4, 0), "frame bounds"},
		"too many frames":               {endless, "more than 512 frames"},
	} {
		if _, err := decodeGIF(t.Context(), bytes.NewReader(c.gif), newGrid(Options{Interval: 200 * time.Millisecond})); !errors.Is(err, ErrUnreadable) || !strings.Contains(err.Error(), c.wantMessage) {
			t.Errorf("%s: %v, want %q", name, err, c.wantMessage)
		}
	}
}

func FuzzGIF(f *testing.F) {
	f.Add(encodeGIF(f, testFrames...))
	f.Add(encodeGIF(f, testFrames[0]))
	f.Add(encodeGIF(f, testFrames...)[:60])
	f.Fuzz(func(t *testing.T, data []byte) {
		got, err := decodeGIF(t.Context(), bytes.NewReader(data), newGrid(Options{Interval: 200 * time.Millisecond}))
		switch {
		case err != nil && !errors.Is(err, ErrUnreadable):
			t.Errorf("error = %v, want ErrUnreadable", err)
		case err == nil && (len(got.stills) == 0 || got.frames < 1 || got.duration <= 0 || got.size.X*got.size.Y > maxGIFPixels):
			t.Errorf("decoded an empty or oversized clip: %+v", got)
		case err == nil:
			got.defects(Want{})
		}
	})
}

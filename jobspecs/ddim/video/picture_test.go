package video

import (
	"bytes"
	"image"
	"image/color"
	"image/gif"
	"image/jpeg"
	"image/png"
	"strings"
	"testing"
)

// striped returns an image of side-by-side stripes, 40 x 10 pixels each.
func striped(colors ...color.Color) image.Image {
	img := image.NewNRGBA(image.Rect(0, 0, 40*len(colors), 10))
	for x := range img.Rect.Dx() {
		for y := range 10 {
			img.Set(x, y, colors[x/40])
		}
	}
	return img
}

func pngOf(t testing.TB, img image.Image) []byte {
	t.Helper()
	var out bytes.Buffer
	if err := png.Encode(&out, img); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

// An image survives conversion to a frame and back: its center is kept, with its colors, even at full brightness.
func TestReadPicture_PreservesCenterAndColors(t *testing.T) {
	red := color.NRGBA{200, 40, 30, 255}
	f, err := ReadPicture(pngOf(t, striped(red, color.White, color.Transparent, red)), 16, 9, image.Pt(80, 10))
	if err != nil {
		t.Fatal(err)
	}
	for _, x := range []int{0, 15} {
		if got := f.Image().RGBAAt(x, 4); got.R < 254 || got.G < 254 || got.B < 254 {
			t.Errorf("the pixel at x = %d is %v, want white for both white and transparent input", x, got)
		}
	}
	f, err = ReadPicture(pngOf(t, striped(red)), 16, 9, image.Pt(16, 9))
	if got := f.Image().RGBAAt(8, 4); err != nil || max(got.R, 200)-min(got.R, 200) > 1 || max(got.G, 40)-min(got.G, 40) > 1 || max(got.B, 30)-min(got.B, 30) > 1 {
		t.Errorf("the color %v became %v (error: %v)", red, got, err)
	}
}

func TestReadPicture_RejectsInvalidImages(t *testing.T) {
	whole := pngOf(t, striped(color.White))
	for wantMessage, data := range map[string][]byte{
		"JPEG, PNG, WebP or GIF": []byte("a letter to the editor"),
		"corrupt png":            whole[:len(whole)-30],
		"25 million":             {'G', 'I', 'F', '8', '9', 'a', 0xff, 0xff, 0xff, 0xff, 0, 0, 0},
	} {
		if _, err := ReadPicture(data, 16, 9, image.Pt(16, 9)); err == nil || !strings.Contains(err.Error(), wantMessage) {
			t.Errorf("%v, want an error with %q", err, wantMessage)
		}
	}
}

func FuzzPicture(f *testing.F) {
	img := striped(color.White, color.Black, color.Transparent)
	f.Add(pngOf(f, img))
	var photo, drawing bytes.Buffer
	if err := jpeg.Encode(&photo, img, nil); err != nil {
		f.Fatal(err)
	}
	if err := gif.Encode(&drawing, img, nil); err != nil {
		f.Fatal(err)
	}
	f.Add(photo.Bytes())
	f.Add(drawing.Bytes())
	f.Add([]byte("RIFF\x1a\x00\x00\x00WEBPVP8L\x0d\x00\x00\x00\x2f\x00\x00\x00\x10\x07\x10\x11\x11\x88\x88\xfe\x07\x00"))
	f.Fuzz(func(t *testing.T, data []byte) {
		// Skip large images, which are only slow: each scan of a JPEG passes over all pixels, however few bytes it has.
		if config, _, err := image.DecodeConfig(bytes.NewReader(data)); err == nil && config.Width > 1_000_000/max(1, config.Height) {
			return
		}
		picture, err := ReadPicture(data, 16, 9, image.Pt(4, 3))
		if err != nil {
			return
		}
		if len(picture.Pixels) != 16*9*channels {
			t.Fatalf("the frame has %d numbers, want 16*9*3", len(picture.Pixels))
		}
		for _, v := range picture.Pixels {
			if !(v >= 0 && v <= brightest+1e-6) {
				t.Fatalf("the light value %v is out of range", v)
			}
		}
	})
}

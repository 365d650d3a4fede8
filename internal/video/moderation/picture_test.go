package moderation

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"image"
	"image/color"
	"image/gif"
	"image/jpeg"
	"image/png"
	"io"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
)

// randomImage returns an image of random discs. The same seed gives the same image.
func randomImage(seed uint64, width, height int) *image.NRGBA {
	random := rand.New(rand.NewPCG(seed, 0))
	type disc struct{ x, y, r, red, green, blue float64 }
	discs := make([]disc, 9)
	for i := range discs {
		discs[i] = disc{random.Float64(), random.Float64(), 0.1 + 0.2*random.Float64(), 255 * random.Float64(), 255 * random.Float64(), 255 * random.Float64()}
	}
	img := image.NewNRGBA(image.Rect(0, 0, width, height))
	for y := range height {
		for x := range width {
			at := color.NRGBA{uint8(200 * x / width), uint8(200 * y / height), 90, 255}
			for _, d := range discs {
				if math.Hypot(float64(x)/float64(width)-d.x, float64(y)/float64(height)-d.y) < d.r {
					at = color.NRGBA{uint8(d.red), uint8(d.green), uint8(d.blue), 255}
				}
			}
			img.SetNRGBA(x, y, at)
		}
	}
	return img
}

func asPNG(t testing.TB, img image.Image) []byte {
	var out bytes.Buffer
	if err := png.Encode(&out, img); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

func asJPEG(t testing.TB, img image.Image, quality int) []byte {
	var out bytes.Buffer
	if err := jpeg.Encode(&out, img, &jpeg.Options{Quality: quality}); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

func asGIF(t testing.TB, img image.Image) []byte {
	var out bytes.Buffer
	if err := gif.Encode(&out, img, nil); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

// asWebP returns a fixed 1x1 image, because no WebP encoder is available.
func asWebP(t testing.TB) []byte {
	src, err := base64.StdEncoding.DecodeString("UklGRhoAAABXRUJQVlA4TA0AAAAvAAAAEAcQERGIiP4HAA==")
	if err != nil {
		t.Fatal(err)
	}
	return src
}

func readImage(t testing.TB, src []byte) Picture {
	p, err := ReadImage(context.Background(), bytes.NewReader(src))
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func TestReadImage_DetectsFormatFromContent(t *testing.T) {
	img := randomImage(1, 300, 200)
	for want, src := range map[string][]byte{
		"image/png": asPNG(t, img), "image/jpeg": asJPEG(t, img, 90), "image/gif": asGIF(t, img), "image/webp": asWebP(t),
	} {
		p := readImage(t, src)
		if p.ContentType != want {
			t.Errorf("%s was detected as %s", want, p.ContentType)
		}
		if want != "image/webp" && (p.Width != 300 || p.Height != 200) {
			t.Errorf("%s has %dx%d pixels", want, p.Width, p.Height)
		}
	}
}

// oversizedPNG returns a PNG of a few bytes whose header declares the given size.
func oversizedPNG(width, height uint32) []byte {
	header := binary.BigEndian.AppendUint32([]byte("IHDR"), width)
	header = append(binary.BigEndian.AppendUint32(header, height), 8, 6, 0, 0, 0)
	out := append([]byte("\x89PNG\r\n\x1a\n\x00\x00\x00\x0d"), header...)
	return binary.BigEndian.AppendUint32(out, crc32.ChecksumIEEE(header))
}

// manyScans returns a copy of a JPEG with more than maxScans scans.
func manyScans(src []byte) []byte {
	scan := src[bytes.Index(src, []byte("\xff\xda")) : len(src)-2]
	return append(append(bytes.Clone(src[:len(src)-2]), bytes.Repeat(scan, maxScans)...), 0xff, 0xd9)
}

func TestReadImage_RejectsMaliciousImages(t *testing.T) {
	img := randomImage(1, 64, 64)
	for name, c := range map[string]struct {
		src  []byte
		want string
	}{
		"decompression bomb":            {oversizedPNG(50_000, 50_000), "50000x50000 pixels"},
		"pixel count overflows 32 bits": {oversizedPNG(1<<31-1, 1000), "2147483647x1000 pixels"},
		"no pixels":                     {oversizedPNG(0, 10), "corrupt"},
		"JPEG with many scans":          {manyScans(asJPEG(t, img, 90)), "more than 100 scans"},
		"too many bytes":                {append(asPNG(t, img), make([]byte, maxImageBytes)...), "10 MiB"},
	} {
		if _, err := ReadImage(context.Background(), bytes.NewReader(c.src)); !errors.Is(err, ErrImage) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", name, err, c.want)
		}
	}
}

func TestReadImage_RejectsOtherAndTruncatedFiles(t *testing.T) {
	img := randomImage(1, 64, 64)
	for name, src := range map[string][]byte{
		"nothing": nil, "a text": []byte("hello"), "SVG": []byte("<svg/>"), "PDF": []byte("%PDF-1.7"),
		"half a PNG": firstHalf(asPNG(t, img)), "half a JPEG": firstHalf(asJPEG(t, img, 90)), "half a GIF": firstHalf(asGIF(t, img)), "half a WebP": firstHalf(asWebP(t)),
	} {
		if _, err := ReadImage(context.Background(), bytes.NewReader(src)); !errors.Is(err, ErrImage) {
			t.Errorf("%s: ReadImage = %v, want ErrImage", name, err)
		}
	}
}

func firstHalf(src []byte) []byte { return src[:len(src)/2] }

func TestFormat_RecoversFromDecoderPanic(t *testing.T) {
	panicking := format{decode: func(io.Reader) (image.Image, error) { panic("index out of range") }}
	if _, err := panicking.decodeSafely(nil); err == nil {
		t.Error("a panic returned no error")
	}
}

func TestReadImage_ReadErrorIsNotErrImage(t *testing.T) {
	errRead := errors.New("torn")
	if _, err := ReadImage(context.Background(), failingReader{errRead}); !errors.Is(err, errRead) || errors.Is(err, ErrImage) {
		t.Errorf("ReadImage = %v, want the read error and not ErrImage", err)
	}
}

type failingReader struct{ error }

func (f failingReader) Read([]byte) (int, error) { return 0, f.error }

func TestReadImage_DecodesOneImageAtATime(t *testing.T) {
	decodeSlot <- struct{}{}
	defer func() { <-decodeSlot }()
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if _, err := ReadImage(ctx, bytes.NewReader(asPNG(t, randomImage(1, 64, 64)))); !errors.Is(err, context.Canceled) || errors.Is(err, ErrImage) {
		t.Errorf("ReadImage while the slot is taken = %v, want a cancellation", err)
	}
}

// Many videos start and end with dark frames, which must not match a blocked image.
func TestPicture_UniformImageHasNoFingerprint(t *testing.T) {
	dark := image.NewNRGBA(image.Rect(0, 0, 64, 64))
	for i := range dark.Pix {
		dark.Pix[i] = uint8(i / 4 % 3) // noise
	}
	if known, err := readImage(t, asJPEG(t, dark, 90)).Known("violence"); err == nil {
		t.Errorf("a uniform image has the fingerprint %s, want an error", known)
	}
}

func TestParseImages_ReadsEntriesAndReportsErrors(t *testing.T) {
	got, err := ParseImages("list", []byte("# known\n\n9f172786e71f1e00 violence # reported\r\n  c3a51b4e96d86b31\tsexual/minors"))
	if err != nil || len(got) != 2 || got[0] != (Known{0x9f172786e71f1e00, "violence"}) || got[1].Category != "sexual/minors" {
		t.Errorf("ParseImages = %+v, %v; want the two entries", got, err)
	}
	_, err = ParseImages("list", []byte("9f17 violence\n\n9f172786e71f1e00\n9f172786e71f1e00 Bad!\n"))
	for _, want := range []string{"list:1: ", `"9f17"`, "list:3: ", `list:4: "Bad!"`} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("error = %v\nwant it to contain %s", err, want)
		}
	}
}

// Images are untrusted input.
func FuzzImage(f *testing.F) {
	img := randomImage(1, 24, 16)
	for _, seed := range [][]byte{asPNG(f, img), asJPEG(f, img, 50), asGIF(f, img), asWebP(f), oversizedPNG(50_000, 50_000), manyScans(asJPEG(f, img, 10))} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, src []byte) {
		// A large image takes a second, and covers nothing that a small one does not. Other tests cover the size limit.
		if config, _, err := image.DecodeConfig(bytes.NewReader(src)); err == nil && config.Width*config.Height > 1<<18 && config.Width*config.Height <= maxPixels {
			t.Skip()
		}
		p, err := ReadImage(context.Background(), bytes.NewReader(src))
		switch {
		case err != nil && !errors.Is(err, ErrImage):
			t.Error(err)
		case err == nil && (p.Width*p.Height < 1 || p.Width*p.Height > maxPixels || len(p.jpeg) == 0):
			t.Errorf("accepted an image of %dx%d pixels with a classifier copy of %d bytes", p.Width, p.Height, len(p.jpeg))
		}
	})
}

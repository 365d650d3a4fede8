//go:build !race

// Decoding these images takes minutes under the race detector.

package moderation

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"image"
	"image/color"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/video"
)

func sampleImage(t testing.TB, name string) []byte {
	t.Helper()
	src, err := os.ReadFile("testdata/images/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return src
}

func normalized(t *testing.T, src []byte) (image.Image, []byte) {
	t.Helper()
	content, contentType, err := Normalize(t.Context(), src, video.Size{Width: 320, Height: 180})
	if err != nil {
		t.Fatal(err)
	}
	img, err := formats[contentType].decodeSafely(content)
	if err != nil {
		t.Fatal(err)
	}
	return img, content
}

// meanDifference is the mean absolute difference per channel, out of 255.
func meanDifference(a, b image.Image) (sum float64) {
	if a.Bounds() != b.Bounds() {
		return math.Inf(1)
	}
	p, q := shrink(a, maxEdge).Pix, shrink(b, maxEdge).Pix
	for i := range p {
		sum += math.Abs(float64(p[i]) - float64(q[i]))
	}
	return sum / float64(len(p)/4*3)
}

func TestNormalize_SameResultForEveryEncoding(t *testing.T) {
	want, _ := normalized(t, sampleImage(t, "upright.jpg"))
	needRecentFFmpeg := []string{"photo.heic", "rotated-grid.avif"}
	for _, name := range append([]string{"exif3.jpg", "exif6.jpg", "lossy.webp", "54kb.png", "photo.avif", "rotated.avif"}, needRecentFFmpeg...) {
		t.Run(name, func(t *testing.T) {
			src := sampleImage(t, name)
			_, _, err := Normalize(t.Context(), src, video.Size{})
			if slices.Contains(needRecentFFmpeg, name) && errors.Is(err, ErrImage) && strings.Contains(err.Error(), "convert it to JPEG") {
				t.Log(err) // the right result with an older ffmpeg
				return
			}
			got, content := normalized(t, src)
			if d := meanDifference(got, want); d > 3 {
				t.Errorf("differs from upright.jpg by %.1f", d)
			}
			if _, again := normalized(t, content); !bytes.Equal(again, content) {
				t.Error("normalizing again, as a remix does, changes the image")
			}
		})
	}
}

const location = "GPS 48.8584N 2.2945E"

func exifWith(orientation byte) []byte {
	return slices.Concat([]byte("MM\x00*\x00\x00\x00\x08\x00\x01\x01\x12\x00\x03\x00\x00\x00\x01\x00"), []byte{orientation}, make([]byte, 6), []byte(location))
}

func pngWithEXIF(src, exif []byte) []byte {
	const afterHeader = 33
	chunk := append([]byte("eXIf"), exif...)
	be := binary.BigEndian
	return slices.Concat(src[:afterHeader], be.AppendUint32(nil, uint32(len(exif))), chunk, be.AppendUint32(nil, crc32.ChecksumIEEE(chunk)), src[afterHeader:])
}

func jpegWithEXIF(src, exif []byte) []byte {
	return slices.Concat(src[:2], []byte{0xff, 0xe1, 0, byte(8 + len(exif))}, []byte("Exif\x00\x00"), exif, src[2:])
}

func TestNormalize_AppliesOrientationAndRemovesMetadata(t *testing.T) {
	stored := &image.Gray{Pix: []byte("abcdef"), Stride: 3, Rect: image.Rect(0, 0, 3, 2)}
	for orientation, want := range []string{"abcdef", "abcdef", "cbafed", "fedcba", "defabc", "adbecf", "daebfc", "fcebda", "cfbead", "abcdef"} {
		exif := exifWith(byte(orientation))
		img, fromPNG := normalized(t, pngWithEXIF(asPNG(t, stored), exif))
		var got []byte
		for pixel := range slices.Chunk(img.(*image.RGBA).Pix, 4) {
			got = append(got, pixel[0])
		}
		if string(got) != want {
			t.Errorf("orientation %d: pixels are %s, want %s", orientation, got, want)
		}
		if _, fromJPEG := normalized(t, jpegWithEXIF(asJPEG(t, stored, 90), exif)); bytes.Contains(append(fromPNG, fromJPEG...), []byte(location)) {
			t.Errorf("orientation %d: the location is still there", orientation)
		}
	}
}

func TestNormalize_ScalesDownLargeImages(t *testing.T) {
	if img, _ := normalized(t, sampleImage(t, "48mp.png")); img.Bounds().Size() != image.Pt(2048, 1536) {
		t.Errorf("a 48-megapixel image became %v, want 2048x1536", img.Bounds())
	}
	src := randomImage(1, 450, 330)
	if d := meanDifference(shrink(src, 150), scaled(src, image.Pt(150, 110))); d > 0.5 {
		t.Errorf("scaling in strips differs from scaling at once by %.2f", d)
	}
}

func TestEncodeWithinLimit_FallsBackToJPEG(t *testing.T) {
	noise := image.NewRGBA(image.Rect(0, 0, 1900, 1900))
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise.Pix)
	if content, kind, err := encodeWithinLimit(noise); err != nil || kind != "image/jpeg" || len(content) > maxImageBytes {
		t.Errorf("got %d bytes of %s, %v; want a JPEG within maxImageBytes", len(content), kind, err)
	}
}

func TestNormalize_MakesTransparentPixelsWhite(t *testing.T) {
	img, _ := normalized(t, asPNG(t, &image.NRGBA{Pix: []byte{9, 9, 9, 0}, Stride: 4, Rect: image.Rect(0, 0, 1, 1)}))
	if got := img.At(0, 0); got != (color.RGBA{255, 255, 255, 255}) {
		t.Errorf("the transparent pixel became %v, want white", got)
	}
}

// The files hold the same image, as Pillow and libheif encode it. A third of it is transparent black, and a third is
// half-transparent.
func TestNormalize_SameTransparencyInEveryFormat(t *testing.T) {
	read := func(name string) []byte { return sampleImage(t, "../cutout/"+name) }
	want, _ := normalized(t, read("original.png"))
	for _, name := range []string{"lossless.webp", "lossy.webp", "still.avif", "premultiplied.avif", "rotated.avif", "animated.avif", "still.heic"} {
		t.Run(name, func(t *testing.T) {
			_, _, err := Normalize(t.Context(), read(name), video.Size{})
			_, _, opaqueErr := Normalize(t.Context(), sampleImage(t, "photo.heic"), video.Size{})
			if name == "still.heic" && opaqueErr != nil { // an older ffmpeg reads no HEIC
				if !errors.Is(err, ErrImage) {
					t.Errorf("got %v, want a refusal", err)
				}
				return
			}
			got, _ := normalized(t, read(name))
			if d := meanDifference(got, want); d > 3 {
				t.Errorf("differs from the PNG by %.1f", d)
			}
		})
	}
}

func TestNormalize_KeepsBlockedImagesMatching(t *testing.T) {
	cutout := (*image.NRGBA)(shrink(randomImage(1, 120, 90), maxEdge))
	for i := 3; i < len(cutout.Pix)*2/3; i += 4 {
		cutout.Pix[i] = 0
	}
	for name, src := range map[string][]byte{"transparent": asPNG(t, cutout), "rotated": sampleImage(t, "exif6.jpg"), "WebP": sampleImage(t, "lossy.webp")} {
		original, err := ReadImage(t.Context(), bytes.NewReader(src))
		if err != nil {
			t.Fatal(err)
		}
		r, err := NewReviewer(Config{Images: []Known{{Fingerprint(original.fingerprints[0]), "violence"}}})
		if err != nil {
			t.Fatal(err)
		}
		content, _, err := r.Normalize(t.Context(), src, video.Size{})
		if err != nil {
			t.Fatal(err)
		}
		stored, err := ReadImage(t.Context(), bytes.NewReader(content))
		if err != nil {
			t.Fatal(err)
		}
		if v, err := r.ReviewPrompt(t.Context(), "", "x", &stored); err != nil || !v.Flagged {
			t.Errorf("%s: not flagged; error %v", name, err)
		}
	}
}

func TestNormalize_RefusesOversizedImagesBeforeDecoding(t *testing.T) {
	decodeSlot <- struct{}{}
	defer func() { <-decodeSlot }()
	for want, src := range map[string][]byte{
		"52 million": oversizedPNG(9000, 9000), "per edge": oversizedPNG(1, 1<<20), "10 MiB": append(sampleImage(t, "photo.avif"), make([]byte, maxImageBytes)...),
	} {
		if _, _, err := Normalize(t.Context(), src, video.Size{}); !errors.Is(err, ErrImage) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestNormalize_RefusesPartlyDecodedHEIF(t *testing.T) {
	src := sampleImage(t, "photo.avif")
	binary.BigEndian.PutUint32(src[bytes.Index(src, []byte("ispe"))+8:], 1280) // as if the stream were one of two tiles
	if _, _, err := Normalize(t.Context(), src, video.Size{}); !errors.Is(err, ErrImage) {
		t.Errorf("Normalize = %v, want ErrImage", err)
	}
}

func FuzzNormalize(f *testing.F) {
	img := randomImage(1, 12, 8)
	for _, seed := range [][]byte{pngWithEXIF(asPNG(f, img), exifWith(6)), jpegWithEXIF(asJPEG(f, img, 50), exifWith(7)), asWebP(f), sampleImage(f, "photo.avif")[:300],
		sampleImage(f, "../cutout/premultiplied.avif")} {
		f.Add(seed)
	}
	f.Setenv("PATH", "") // covers the HEIF header, without starting ffmpeg
	f.Fuzz(func(t *testing.T, src []byte) {
		if header, _, err := checkHeader(src); err == nil && header.Width*header.Height > 1<<16 {
			return // large images only slow the fuzzer down
		}
		content, _, err := Normalize(t.Context(), src, video.Size{})
		if err == nil {
			_, _, err = checkHeader(content)
		}
		if err != nil && !errors.Is(err, ErrImage) {
			t.Error(err)
		}
	})
}

func TestUprightSize_AppliesOrientation(t *testing.T) {
	img, _ := normalized(t, sampleImage(t, "upright.jpg"))
	want := video.Size{Width: img.Bounds().Dx(), Height: img.Bounds().Dy()}
	for _, name := range []string{"upright.jpg", "exif3.jpg", "exif6.jpg", "lossy.webp", "54kb.png", "photo.avif", "rotated.avif", "photo.heic", "rotated-grid.avif"} {
		if got := UprightSize(sampleImage(t, name)); got != want {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
	}
	if got := UprightSize([]byte("\x89PNG\r\n\x1a\n")); got != (video.Size{}) {
		t.Errorf("a truncated image has the size %s", got)
	}
}

// A blocked image still matches after attempts to disguise it, and other images do not match.
func TestBlockedImage_MatchesAfterTransformations(t *testing.T) {
	original := randomImage(1, 640, 480)
	entry, err := readImage(t, asPNG(t, original)).Known("violence")
	if err != nil {
		t.Fatal(err)
	}
	known, err := ParseImages("list", []byte(entry.String()))
	if err != nil {
		t.Fatal(err)
	}
	hidden := image.NewNRGBA(original.Rect)
	copy(hidden.Pix, original.Pix)
	for i := 3; i < len(hidden.Pix); i += 4 {
		hidden.Pix[i] = 0
	}
	for name, src := range map[string][]byte{
		"unchanged": asPNG(t, original), "as a poor JPEG": asJPEG(t, original, 30), "in 256 colours": asGIF(t, original),
		"smaller": asJPEG(t, scaled(original, image.Pt(160, 120)), 80), "larger": asJPEG(t, scaled(original, image.Pt(1280, 960)), 80),
		"stretched": asPNG(t, scaled(original, image.Pt(400, 480))), "transparent": asPNG(t, hidden),
		"mirrored": asPNG(t, upright(scaled(original, image.Pt(256, 256)), 2)), "rotated": asPNG(t, upright(scaled(original, image.Pt(256, 256)), 6)),
	} {
		if m, found := readImage(t, src).fingerprints.match(known, 8); !found || m.Category != "violence" {
			t.Errorf("%s: no match", name)
		}
	}
	for seed := range uint64(50) {
		if m, found := fingerprintsOf(randomImage(seed+2, 160, 120)).match(known, 8); found {
			t.Errorf("a different image matches: %+v", m)
		}
	}
}

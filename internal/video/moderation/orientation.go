package moderation

import (
	"bytes"
	"image"

	"github.com/bep/imagemeta"

	"github.com/gangd/gangd/internal/video"
	"github.com/gangd/gangd/internal/video/media"
)

var exifFormats = map[string]imagemeta.ImageFormat{"image/jpeg": imagemeta.JPEG, "image/png": imagemeta.PNG, "image/webp": imagemeta.WebP}

// exifOrientation returns the Orientation tag, or 0. Like image viewers, it ignores corrupt metadata.
func exifOrientation(src []byte, contentType string) (orientation int) {
	_, _ = imagemeta.Decode(imagemeta.Options{
		R: bytes.NewReader(src), ImageFormat: exifFormats[contentType], Sources: imagemeta.EXIF,
		ShouldHandleTag: func(tag imagemeta.TagInfo) bool { return tag.Namespace == "IFD0" && tag.Tag == "Orientation" },
		HandleTag: func(tag imagemeta.TagInfo) error {
			switch value := tag.Value.(type) {
			case uint16:
				orientation = int(value)
			case uint32:
				orientation = int(value)
			}
			return imagemeta.ErrStopWalking
		},
	})
	return orientation
}

// orientations maps an EXIF orientation to the steps that turn the stored pixels upright: first the flips, then the
// transposition.
var orientations = map[int]struct{ flipX, flipY, transpose bool }{
	2: {flipX: true},
	3: {flipX: true, flipY: true},
	4: {flipY: true},
	5: {transpose: true},
	6: {flipY: true, transpose: true},
	7: {flipX: true, flipY: true, transpose: true},
	8: {flipX: true, transpose: true},
}

// UprightSize returns the size of an image after its orientation is applied, from the header alone.
// It returns the zero size for an image that Normalize refuses by its header.
func UprightSize(src []byte) video.Size {
	var size image.Point
	var orientation int
	if video.IsHEIF(src) {
		size, orientation = media.HEIFProperties(src)
	} else if header, _, err := checkHeader(src); err == nil {
		size = image.Pt(header.Width, header.Height)
		orientation = exifOrientation(src, header.ContentType)
	}
	if orientations[orientation].transpose {
		size.X, size.Y = size.Y, size.X
	}
	return video.Size{Width: size.X, Height: size.Y}
}

// upright applies an EXIF orientation to an image whose origin is zero.
func upright(img *image.RGBA, orientation int) *image.RGBA {
	o, needed := orientations[orientation]
	if !needed {
		return img
	}
	size := img.Rect.Size()
	bounds := img.Rect
	if o.transpose {
		bounds = image.Rect(0, 0, size.Y, size.X)
	}
	out := image.NewRGBA(bounds)
	for y := range size.Y {
		for x := range size.X {
			to := image.Pt(x, y)
			if o.flipX {
				to.X = size.X - 1 - x
			}
			if o.flipY {
				to.Y = size.Y - 1 - y
			}
			if o.transpose {
				to.X, to.Y = to.Y, to.X
			}
			out.SetRGBA(to.X, to.Y, img.RGBAAt(x, y))
		}
	}
	return out
}

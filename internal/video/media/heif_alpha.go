package media

import (
	"bytes"
	"encoding/binary"
	"image"
	"image/color"
	"slices"
	"strings"
)

// HEIF stores transparency as a second, grayscale image. ffmpeg does not merge that image, and before version 7 does
// not list it, so this file parses the boxes that describe it. ISO/IEC 23008-12 defines them.

// alphaTypes are the types of auxiliary images that are alpha planes. Others hold depth or HDR gain.
var alphaTypes = []string{"urn:mpeg:mpegB:cicp:systems:auxiliary:alpha", "urn:mpeg:hevc:2015:auxid:1"}

// alphaPlane is the transparency of a file's primary image.
type alphaPlane struct {
	item          uint32
	premultiplied bool
}

// findAlpha returns the alpha plane of a HEIF file's primary image, or false if the image has no transparency.
func findAlpha(src []byte) (alphaPlane, bool) {
	meta := metaBoxes(src)
	pitm := readFullBox(findBox(meta, "pitm"))
	primary := pitm.readItemID(pitm.version > 0)
	references := itemReferences(meta)
	for _, r := range references {
		if r.kind == "auxl" && r.to == primary && slices.Contains(alphaTypes, auxiliaryType(meta, r.from)) {
			premultiplied := slices.Contains(references, itemReference{kind: "prem", from: primary, to: r.from})
			return alphaPlane{item: r.from, premultiplied: premultiplied}, true
		}
	}
	return alphaPlane{}, false
}

// asPrimary returns a copy of the file in which the plane is the image that ffmpeg decodes.
func (p alphaPlane) asPrimary(src []byte) []byte {
	out := bytes.Clone(src)
	pitm := readFullBox(findBox(metaBoxes(out), "pitm"))
	switch {
	case pitm.version > 0 && len(pitm.rest) >= 4:
		binary.BigEndian.PutUint32(pitm.rest, p.item)
	case len(pitm.rest) >= 2:
		binary.BigEndian.PutUint16(pitm.rest, uint16(p.item))
	}
	// In an animation, ffmpeg would decode the color track instead of the still image, which is its first frame.
	if string(out[8:12]) == "avis" {
		copy(out[8:], "avif")
	}
	disableBoxes(out, "moov")
	return out
}

// merge combines the decoded colors and the decoded plane, which have the same size.
func (p alphaPlane) merge(colors, plane image.Image) image.Image {
	out := image.NewNRGBA(colors.Bounds())
	for y := range out.Rect.Dy() {
		for x := range out.Rect.Dx() {
			r, g, b, _ := colors.At(x, y).RGBA()
			alpha, _, _, _ := plane.At(x, y).RGBA()
			if p.premultiplied { // compression can leave a color above its alpha
				out.Set(x, y, color.RGBA64{R: uint16(min(r, alpha)), G: uint16(min(g, alpha)), B: uint16(min(b, alpha)), A: uint16(alpha)})
			} else {
				out.SetNRGBA(x, y, color.NRGBA{R: uint8(r >> 8), G: uint8(g >> 8), B: uint8(b >> 8), A: uint8(alpha >> 8)})
			}
		}
	}
	return out
}

type itemReference struct {
	kind     string
	from, to uint32
}

func itemReferences(meta []byte) []itemReference {
	iref := readFullBox(findBox(meta, "iref"))
	var references []itemReference
	for kind, body := range boxes(iref.rest) {
		entry := boxReader{rest: body}
		from := entry.readItemID(iref.version > 0)
		for count := entry.readUint(2); count > 0 && len(entry.rest) > 0; count-- {
			references = append(references, itemReference{kind: kind, from: from, to: entry.readItemID(iref.version > 0)})
		}
	}
	return references
}

// auxiliaryType returns the URN in an item's auxC property, or "".
func auxiliaryType(meta []byte, item uint32) string {
	iprp := findBox(meta, "iprp")
	indexes := propertyIndexes(findBox(iprp, "ipma"), item)
	index := uint32(0)
	for kind, body := range boxes(findBox(iprp, "ipco")) {
		index++
		if kind == "auxC" && slices.Contains(indexes, index) {
			urn, _, _ := strings.Cut(string(readFullBox(body).rest), "\x00")
			return urn
		}
	}
	return ""
}

// propertyIndexes returns the positions of an item's properties in the ipco box, from 1.
func propertyIndexes(body []byte, item uint32) []uint32 {
	ipma := readFullBox(body)
	indexBytes := 1
	indexMask := uint32(0x7f) // the top bit marks an essential property
	if ipma.flags&1 != 0 {
		indexBytes = 2
		indexMask = 0x7fff
	}
	for entries := ipma.readUint(4); entries > 0 && len(ipma.rest) > 0; entries-- {
		id := ipma.readItemID(ipma.version > 0)
		var indexes []uint32
		for range ipma.readUint(1) {
			indexes = append(indexes, ipma.readUint(indexBytes)&indexMask)
		}
		if id == item {
			return indexes
		}
	}
	return nil
}

// boxReader reads the big-endian numbers of a box. Reads past its end return 0.
type boxReader struct {
	version, flags uint32
	rest           []byte
}

// readFullBox reads the version and flags with which a box's body begins.
func readFullBox(body []byte) *boxReader {
	r := &boxReader{rest: body}
	r.version = r.readUint(1)
	r.flags = r.readUint(3)
	return r
}

func (r *boxReader) readUint(size int) uint32 {
	if len(r.rest) < size {
		r.rest = nil
		return 0
	}
	var n uint32
	for _, b := range r.rest[:size] {
		n = n<<8 | uint32(b)
	}
	r.rest = r.rest[size:]
	return n
}

func (r *boxReader) readItemID(wide bool) uint32 {
	if wide {
		return r.readUint(4)
	}
	return r.readUint(2)
}

package media

import (
	"encoding/binary"
	"image"
	"testing"
)

func TestHEIFProperties(t *testing.T) {
	number := func(n int) string { return string(binary.BigEndian.AppendUint32(nil, uint32(n))) }
	box := func(kind, body string) string { return number(8+len(body)) + kind + body }
	sizes := box("ispe", number(0)+number(512)+number(512)) + box("ispe", number(0)+number(4032)+number(3024))
	for want, transform := range map[int]string{
		1: "", 6: box("irot", "\x03"), 2: box("imir", "\x01"), 5: box("irot", "\x01") + box("imir", "\x00"),
	} {
		src := box("ftyp", "heic") + box("meta", number(0)+box("iprp", box("ipco", sizes+transform)))
		if size, got := HEIFProperties([]byte(src)); size != image.Pt(4032, 3024) || got != want {
			t.Errorf("size %v and orientation %d, want %d", size, got, want)
		}
		if _, got := HEIFProperties(withoutOrientation([]byte(src))); got != 1 {
			t.Errorf("ffmpeg would still see orientation %d", got)
		}
	}
}

package media

import (
	"encoding/binary"
	"image"
	"testing"
)

func TestHEIFProperties_ReadsSizeAndOrientation(t *testing.T) {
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

func TestFindAlpha_IgnoresOtherAuxiliaryImages(t *testing.T) {
	number := func(n int) string { return string(binary.BigEndian.AppendUint32(nil, uint32(n))) }
	box := func(kind, body string) string { return number(8+len(body)) + kind + body }
	const primaryIsItem1, item2BelongsTo1, item2HasProperty1 = "\x00\x01", "\x00\x02\x00\x01\x00\x01", "\x00\x02\x01\x81"
	for urn, want := range map[string]bool{
		"urn:mpeg:hevc:2015:auxid:1":              true,
		"urn:mpeg:hevc:2015:auxid:2":              false, // depth
		"urn:com:apple:photo:2020:aux:hdrgainmap": false,
	} {
		properties := box("ipco", box("auxC", number(0)+urn+"\x00")) + box("ipma", number(0)+number(1)+item2HasProperty1)
		meta := box("pitm", number(0)+primaryIsItem1) + box("iref", number(0)+box("auxl", item2BelongsTo1)) + box("iprp", properties)
		src := box("ftyp", "heic") + box("meta", number(0)+meta)
		if plane, found := findAlpha([]byte(src)); found != want || found && plane.item != 2 {
			t.Errorf("%s: got %+v, %t", urn, plane, found)
		}
	}
}

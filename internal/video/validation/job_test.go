package validation

import (
	"encoding/json"
	"strings"
	"testing"
)

// A renamed field would silently be empty on a node or leader of another release.
func TestWireFormat_KeepsItsFields(t *testing.T) {
	for text, into := range map[string]any{
		`{"BlobURL":"", "File":{"key":"", "sha256":"", "bytes":1},
  "Options":{"Want":{"Width":1, "Height":1, "Seconds":1.5, "Frames":1}, "Interval":1, "Images":true, "Fingerprints":true}}`: new(Job),
		`{"SHA256":"", "Unreadable":"", "Report":{"Codec":"", "Faults":[{"Code":"", "Text":""}], "Warnings":[],
  "Samples":[{"At":1, "JPEG":"", "Fingerprints":[1]}], "Thumbnail":"", "Spritesheet":""}}`: new(Result),
	} {
		decoder := json.NewDecoder(strings.NewReader(text)) // CBOR uses the same names
		decoder.DisallowUnknownFields()
		if err := decoder.Decode(into); err != nil {
			t.Errorf("%T: %v", into, err)
		}
	}
}

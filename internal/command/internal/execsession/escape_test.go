package execsession

import (
	"io"
	"strings"
	"testing"
)

func TestEscapeReader_Sequences(t *testing.T) {
	for typed, want := range map[string]string{"a~.\r": "a~.\r", "~~.": "~.", "~/x": "~/x", "~": "~", "ls\r~.rest": "ls\r"} {
		disconnected := false
		got, _ := io.ReadAll(newEscapeReader(strings.NewReader(typed), '~', func() { disconnected = true }))
		if string(got) != want || disconnected != strings.HasSuffix(typed, "rest") {
			t.Errorf("%q: sent %q, disconnected %v", typed, got, disconnected)
		}
	}
}

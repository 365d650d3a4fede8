package textfile

import (
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

func TestNormalize_ConvertsEncodingAndLineEnds(t *testing.T) {
	for src, want := range map[string]string{
		"":                             "",
		"a\r\n\r\nb\rc\n\r":            "a\n\nb\nc\n\n",
		"\ufeffé\n":                    "é\n",
		"\ufeffcaf\xe9\r":              "caf\xe9\n",
		"\xff\xfe\xe9\x00\r\x00\n\x00": "é\n",
		"\xfe\xff\x00\xe9\x00\r":       "é\n",
		"a":                            "a",
		"\ufeff":                       "",
		"\xff\xfe" + strings.Repeat("\xe9\x00\r\x00\n\x00", 5000): strings.Repeat("é\n", 5000),
	} {
		streamed, err := io.ReadAll(NewReader(iotest.OneByteReader(strings.NewReader(src))))
		if got := Normalize([]byte(src)); string(got) != want || string(streamed) != want || err != nil {
			t.Errorf("%q: got %q and %q, %v; want %q", src, got, streamed, err, want)
		}
	}
}

func TestIndexInvalid(t *testing.T) {
	for src, want := range map[string]int{"é\ufffd": -1, "é\xe9": 2, "a\x00b\x00": 1} {
		if got := IndexInvalid([]byte(src)); got != want {
			t.Errorf("%q: got %d, want %d", src, got, want)
		}
	}
}

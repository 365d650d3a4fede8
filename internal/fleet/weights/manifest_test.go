package weights

import (
	"bytes"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func entry(path, content string) File {
	h := NewHasher()
	h.Write([]byte(content))
	return h.File(path)
}

func TestHasher_PiecesDoNotDependOnWriteSizes(t *testing.T) {
	content := bytes.Repeat([]byte("abc"), PieceBytes)
	for _, size := range []int{0, 1, PieceBytes, PieceBytes + 1} {
		h := NewHasher()
		for chunk := range slices.Chunk(content[:size], 999_983) {
			h.Write(chunk)
		}
		var want []string
		for piece := range slices.Chunk(content[:size], PieceBytes) {
			want = append(want, Sum(piece))
		}
		if f := h.File("f"); !slices.Equal(f.Pieces, want) || f.validate() != nil {
			t.Errorf("%d bytes: got %+v, want pieces %v", size, f, want)
		}
	}
}

func TestInvalidManifests(t *testing.T) {
	for want, cases := range map[string][][]File{
		"escapes":      {{entry("../x", "")}, {entry("/etc/x", "")}, {entry("a/../../x", "")}, {entry("..", "")}},
		"element":      {{entry("", "")}, {entry(".", "")}, {entry("a//b", "")}, {entry("a/", "")}},
		"control":      {{entry("a\x00", "")}, {entry("\xff", "")}},
		"limited":      {{entry(strings.Repeat("x", 256), "")}},
		"repeated":     {{entry("a", "1"), entry("a", "2")}},
		"a directory":  {{entry("a", ""), entry("a.b", ""), entry("a/b/c", "")}},
		"do not match": {{{Path: "a", Bytes: 1}}, {{Path: "a", Bytes: -1}}, {{Path: "a", Pieces: []string{Sum(nil)}}}},
		"hexadecimal":  {{{Path: "a", Bytes: 1, Pieces: []string{"a/../" + Sum(nil)[5:]}}}},
		"0 files":      {nil},
	} {
		for _, files := range cases {
			if _, err := NewManifest(files); !errors.Is(err, ErrInvalidManifest) || !strings.Contains(err.Error(), want) {
				t.Errorf("%+v: got %v, want %q", files, err, want)
			}
		}
	}
}

func FuzzWeightsManifest(f *testing.F) {
	m, _ := NewManifest([]File{entry("vae/config.json", "{}"), entry("empty", "")})
	seed, _ := m.Encode()
	f.Add(seed)
	f.Fuzz(func(t *testing.T, data []byte) {
		m, err := Decode(data)
		if err != nil {
			return
		}
		if m.Bytes() < 0 || slices.ContainsFunc(m.Files, func(f File) bool { return !filepath.IsLocal(f.Path) }) {
			t.Fatalf("accepted %s", data)
		}
	})
}

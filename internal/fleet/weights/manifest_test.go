package weights

import (
	"bytes"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func fileEntry(path, content string) File {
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

func TestNewManifest_RejectsInvalidFiles(t *testing.T) {
	for want, cases := range map[string][][]File{
		"escapes":      {{fileEntry("../x", "")}, {fileEntry("/etc/x", "")}, {fileEntry("a/../../x", "")}, {fileEntry("..", "")}},
		"element":      {{fileEntry("", "")}, {fileEntry(".", "")}, {fileEntry("a//b", "")}, {fileEntry("a/", "")}},
		"control":      {{fileEntry("a\x00", "")}, {fileEntry("\xff", "")}},
		"limited":      {{fileEntry(strings.Repeat("x", 256), "")}},
		"repeated":     {{fileEntry("a", "1"), fileEntry("a", "2")}},
		"a directory":  {{fileEntry("a", ""), fileEntry("a.b", ""), fileEntry("a/b/c", "")}},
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
	m, _ := NewManifest([]File{fileEntry("vae/config.json", "{}"), fileEntry("empty", "")})
	seed, _ := m.Encode()
	f.Add(seed)
	f.Fuzz(func(t *testing.T, data []byte) {
		m, err := Decode(data)
		if err != nil {
			return
		}
		if m.Bytes() < 0 || slices.ContainsFunc(m.Files, func(f File) bool { return !filepath.IsLocal(f.Path) }) {
			t.Fatalf("Decode accepted a manifest with a negative size or an escaping path: %s", data)
		}
	})
}

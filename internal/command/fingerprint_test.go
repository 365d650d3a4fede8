package command

import (
	"image"
	"image/png"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/video/moderation"
)

// The output can be appended to a blocklist unchanged, even if some files are not images.
func TestFingerprint(t *testing.T) {
	dir := t.TempDir()
	img := image.NewGray(image.Rect(0, 0, 64, 48))
	for i := range img.Pix {
		img.Pix[i] = uint8(i)
	}
	writePNG(t, filepath.Join(dir, "a\nb.png"), img)
	writePNG(t, filepath.Join(dir, "dark.png"), image.NewGray(img.Rect))
	if err := os.WriteFile(filepath.Join(dir, "notes.txt"), []byte("none"), 0o600); err != nil {
		t.Fatal(err)
	}
	args := []string{"fingerprint", "violence"}
	for _, name := range []string{"a\nb.png", "dark.png", "notes.txt", "gone.png"} {
		args = append(args, filepath.Join(dir, name))
	}
	code, out, errOut := runCLI(t.Context(), session{args: args})
	if known, err := moderation.ParseImages("list", []byte(out)); err != nil || len(known) != 1 || known[0].Category != "violence" || code != exit.Refused {
		t.Errorf("exit %d, %v, %v:\n%s", code, known, err, out)
	}
	for _, want := range []string{"dark.png: ", "notes.txt: invalid image", "gone.png: no such file"} {
		if !strings.Contains(errOut, want) {
			t.Errorf("standard error is:\n%s\nwant it to contain %q", errOut, want)
		}
	}
}

func writePNG(t *testing.T, path string, img image.Image) {
	t.Helper()
	f, err := os.Create(path)
	if err == nil {
		err = png.Encode(f, img)
	}
	if err == nil {
		err = f.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
}

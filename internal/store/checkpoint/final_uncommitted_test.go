package checkpoint

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"testing"
)

func TestUncommittedFinalParts_ResolvesLinksToFiles(t *testing.T) {
	store, _ := openStore(t)
	dir := newTempRoot(t)
	content := []byte("weights")
	if err := dir.WriteFile("step-2.pt", content, 0o644); err != nil {
		t.Fatal(err)
	}
	link := func(name, target string) File { return File{Path: name, Mode: fs.ModeSymlink, Target: target} }
	tree := Tree{Files: []File{
		{Path: "step-2.pt", Mode: 0o644},
		{Path: "best", Mode: fs.ModeDir | 0o755},
		link("last.pt", "step-2.pt"),
		link("best/model.pt", "../last.pt"),
		link("loop", "loop"),
		link("dangling", "step-1.pt"),
		link("outside", "/step-2.pt"),
	}}
	plan := PartPlan{Ranks: 1, World: 2, Dirs: map[int]PlannedDir{0: {Tree: tree}}}
	openFile := func(_ int, name string) (*os.File, error) { return dir.Open(name) }
	if err := plan.PutFinal(t.Context(), store, FinalPoint("sea-1", 1), 0, openFile); err != nil {
		t.Fatal(err)
	}

	parts, err := UncommittedFinalParts(t.Context(), store, "sea-1")
	if err != nil {
		t.Fatal(err)
	}
	got := make(map[string]string)
	for _, part := range parts {
		got[part.File] = part.SHA256
	}
	digest := fmt.Sprintf("%x", sha256.Sum256(content))
	want := map[string]string{"step-2.pt": digest, "last.pt": digest, "best/model.pt": digest}
	if !maps.Equal(got, want) {
		t.Errorf("the parts are %v, want %v", got, want)
	}
}

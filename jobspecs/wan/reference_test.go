package wan

import (
	"bytes"
	"flag"
	"os"
	"os/exec"
	"testing"
)

var update = flag.Bool("update", false, "rewrite docs/reference/gangrun.md")

func TestReference_IsCurrent(t *testing.T) {
	const page = "../../docs/reference/gangrun.md"
	generate := exec.CommandContext(t.Context(), "python3", "testdata/reference.py")
	generate.Dir, generate.Stderr = copySources(t), t.Output()
	want, err := generate.Output()
	if err != nil {
		t.Fatal(err)
	}
	if *update {
		if err := os.WriteFile(page, want, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := os.ReadFile(page); err != nil || !bytes.Equal(got, want) {
		t.Errorf("%s is stale (%v): run go test ./jobspecs/wan -run TestReference -update", page, err)
	}
}

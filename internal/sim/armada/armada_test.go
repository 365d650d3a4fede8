package armada

import (
	"bytes"
	"errors"
	"flag"
	"os"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/config"
)

var update = flag.Bool("update", false, "rewrite the expected files")

// The files follow simulator.proto: field names are in camel case, and quantities and durations are strings.
func TestExport_MatchesGoldenFiles(t *testing.T) {
	src, err := os.ReadFile("testdata/scenario.hcl")
	if err != nil {
		t.Fatal(err)
	}
	s, err := config.ParseScenario("scenario.hcl", src)
	if err != nil {
		t.Fatal(err)
	}
	var out [3]bytes.Buffer
	if err := errors.Join(WriteCluster(&out[0], s), WriteWorkload(&out[1], s, 0), WriteConfig(&out[2], s)); err != nil {
		t.Fatal(err)
	}
	for i, name := range []string{"cluster", "workload", "config"} {
		golden := "testdata/" + name + ".yaml"
		if *update {
			if err := os.WriteFile(golden, out[i].Bytes(), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		want, err := os.ReadFile(golden)
		if err != nil {
			t.Fatal(err)
		}
		if got := out[i].String(); got != string(want) {
			t.Errorf("%s: got\n%s\nwant\n%s", name, got, want)
		}
		if strings.Contains(out[i].String(), "\t") || !strings.HasSuffix(out[i].String(), "\n") {
			t.Errorf("%s has a tab or lacks a final newline", name)
		}
	}
}

// failingWriter fails every write.
type failingWriter struct{}

func (failingWriter) Write([]byte) (int, error) { return 0, errors.New("the disk is full") }

func TestExport_ReportsWriteErrors(t *testing.T) {
	s := &config.Scenario{}
	for _, err := range []error{WriteCluster(failingWriter{}, s), WriteWorkload(failingWriter{}, s, 1), WriteConfig(failingWriter{}, s)} {
		if err == nil {
			t.Error("the export succeeded although every write failed")
		}
	}
}

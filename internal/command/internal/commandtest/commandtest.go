package commandtest

import (
	"flag"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// Update is set by the -update option of go test.
var Update = flag.Bool("update", false, "rewrite the expected output")

// AddressOnly returns an environment that has only GANGD_ADDR.
func AddressOnly(address string) func(string) string {
	return func(name string) string {
		if name == "GANGD_ADDR" {
			return address
		}
		return ""
	}
}

// CompareGolden compares got with the file testdata/NAME.txt. With -update, it rewrites the file instead.
func CompareGolden(t *testing.T, name, got string) {
	t.Helper()
	golden := filepath.Join("testdata", name+".txt")
	if *Update {
		if err := os.WriteFile(golden, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	want, err := os.ReadFile(golden)
	if err != nil {
		t.Fatal(err)
	}
	if got != string(want) {
		t.Errorf("got:\n%s\nwant (%s):\n%s", got, golden, want)
	}
}

// PreemptionWarning is a sample of the warning about work lost to a preemption.
const PreemptionWarning = "attempt 1 lost 3h12m of work to a preemption, and the gang may never finish while the cluster is busy; " +
	"to protect it, save checkpoints, or ask an operator for a guarantee, or use a higher tier"

// Epoch is when the test gangs were accepted, and Now is the time at which commands run.
var (
	Epoch = time.Date(2026, 3, 14, 9, 26, 53, 0, time.UTC)
	Now   = Epoch.Add(2*time.Minute + 10*time.Second)
)

// MillisAfter returns the API timestamp for the time d after Epoch.
func MillisAfter(d time.Duration) int64 { return gang.Millis(Epoch.Add(d)) }

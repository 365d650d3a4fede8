// Package python holds the Python package gangd. Its only Go code runs the package's tests.
package python

import (
	"os/exec"
	"testing"

	"github.com/gangd/gangd/jobspecs/pythontest"
)

// The tests run the binary in .bin against a fake agent.
func TestPackage(t *testing.T) {
	pythontest.DependOn(t, "gangd", "tests", "../../.bin/gangd")
	cmd := exec.CommandContext(t.Context(), pythontest.Interpreter(t, "pytest"), "-B", "-m", "pytest", "-q", "--tb=short", "-p", "no:cacheprovider", "tests")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}

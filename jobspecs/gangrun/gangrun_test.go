// Package gangrun runs the tests of the Python package. Those that need PyTorch or an engine's libraries have the
// build tag "full". tests/__init__.py lists the directories, and shows how to run a single test.
//
// In the protocol tests, the test acts as the keeper at the other end of a real socket, and a fake diffusers (in
// testdata) injects the faults.
package gangrun

import (
	"os"
	"os/exec"
	"testing"

	"github.com/gangd/gangd/jobspecs/pythontest"
)

// runShell runs a Bash script in which $python is the interpreter of the named environment. It returns the output,
// and fails the test if the script fails.
func runShell(t *testing.T, environment, script string, args ...string) string {
	t.Helper()
	pythontest.DependOn(t, ".")
	cmd := exec.CommandContext(t.Context(), "bash", "-euc", script, "bash")
	cmd.Args = append(cmd.Args, args...)
	cmd.Env = append(os.Environ(), "python="+pythontest.Interpreter(t, environment), "PYTHONDONTWRITEBYTECODE=1")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return string(out)
}

const pytest = `"$python" -m pytest --quiet --durations=5 "$@"`

func TestCore(t *testing.T) {
	t.Parallel()
	t.Log(runShell(t, "pytest", pytest, "tests/core"))
}

func TestReferencePage_IsCurrent(t *testing.T) {
	t.Parallel()
	pythontest.DependOn(t, "../../docs/reference/gangrun.md")
	runShell(t, "pytest", `"$python" tools/generate.py --check`)
}

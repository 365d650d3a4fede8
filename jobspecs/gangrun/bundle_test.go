package gangrun

import (
	"testing"

	"github.com/gangd/gangd/jobspecs/pythontest"
)

// runWithBundle runs a script in a new directory that has only gangrun.py and loop.py. In the script, $sources is the
// package's directory.
func runWithBundle(t *testing.T, script string) {
	t.Helper()
	pythontest.DependOn(t, "../../.tools/gangrun-bundle")
	const prepare = `../../.tools/gangrun-bundle >"$1/gangrun.py"
		cp testdata/loop.py "$1"
		sources=$PWD/src/gangrun
		cd "$1"
		unset PYTHONPATH
		`
	runShell(t, "pytest", prepare+script, t.TempDir())
}

func TestBundle_RunsAProgram(t *testing.T) {
	t.Parallel()
	// Python's -S flag hides all packages except the standard library. The exit code is 0 only if the resume is exact.
	const run = `"$python" -S loop.py --params '{"prompt": ""}' --verify-resume`
	t.Run("beside the script", func(t *testing.T) {
		runWithBundle(t, run)
	})
	t.Run("in a package", func(t *testing.T) {
		runWithBundle(t, `mkdir lib; mv gangrun.py lib; sed -i 's/^import gangrun/from lib &/' loop.py; `+run)
	})
}

// Importing the runner's modules needs PyTorch, so this test compares their source text instead.
func TestBundle_HasTheDiffusersRunner(t *testing.T) {
	t.Parallel()
	runWithBundle(t, `"$python" -Sc '
import importlib.util, pathlib, sys
for file in map(pathlib.Path, sys.argv[1:]):
    spec = importlib.util.find_spec("gangrun.diffusers." + file.stem)
    assert spec.loader.get_source(spec.name) == file.read_text(), file' "$sources"/diffusers/[a-z]*.py`)
}

package gangrun

import (
	"testing"

	"github.com/gangd/gangd/jobspecs/pythontest"
)

// withBundle runs a script in a new directory that has only gangrun.py and loop.py. $sources is the package's directory.
func withBundle(t *testing.T, script string) {
	t.Helper()
	pythontest.DependOn(t, "../../.tools/gangrun-bundle")
	const prepare = `../../.tools/gangrun-bundle >"$1/gangrun.py"
		cp testdata/loop.py "$1"
		sources=$PWD/src/gangrun
		cd "$1"
		unset PYTHONPATH
		`
	shell(t, "pytest", prepare+script, t.TempDir())
}

func TestBundle_RunsAProgram(t *testing.T) {
	t.Parallel()
	// -S leaves only the standard library. The exit code is 0 only if the resume is exact.
	const run = `"$python" -S loop.py --params '{"prompt": ""}' --verify-resume`
	t.Run("beside the script", func(t *testing.T) {
		withBundle(t, run)
	})
	t.Run("in a package", func(t *testing.T) {
		withBundle(t, `mkdir lib; mv gangrun.py lib; sed -i 's/^import gangrun/from lib &/' loop.py; `+run)
	})
}

// The runner's modules need PyTorch, so their text is compared instead.
func TestBundle_HasTheDiffusersRunner(t *testing.T) {
	t.Parallel()
	withBundle(t, `"$python" -Sc '
import importlib.util, pathlib, sys
for file in map(pathlib.Path, sys.argv[1:]):
    spec = importlib.util.find_spec("gangrun.diffusers." + file.stem)
    assert spec.loader.get_source(spec.name) == file.read_text(), file' "$sources"/diffusers/[a-z]*.py`)
}

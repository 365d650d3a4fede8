// Package gangrun runs the tests of the Python package, in an environment that pip has made from its declared requirements.
// go test's cache does not see the Python files, so pass -count=1.
package gangrun

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

var everything = flag.Bool("everything", false, "add the long cases, such as a hundred clean runs of the verification")

// shell runs a script in which $python is the environment's interpreter.
func shell(t *testing.T, script string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "bash", "-euc", "python=$(../../.tools/python/provide gangrun)\n"+script, "bash")
	cmd.Args = append(cmd.Args, args...)
	cmd.Env = append(os.Environ(), "PYTHONDONTWRITEBYTECODE=1")
	if *everything {
		cmd.Env = append(cmd.Env, "GANGD_EVERYTHING=1")
	}
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return string(out)
}

func TestPytest(t *testing.T) {
	t.Parallel()
	for name, args := range map[string][]string{
		"core":      {"--ignore=tests/runner", "--ignore=tests/engine"},
		"diffusers": {"tests/runner"},
		"engine":    {"tests/engine"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			t.Log(shell(t, `exec "$python" -m pytest --quiet --durations=5 "$@"`, args...))
		})
	}
}

func TestGeneratedFiles_AreCurrent(t *testing.T) {
	shell(t, `"$python" tools/generate.py --check`)
}

// Each way to install gives a typed package that runs a program with the standard library alone.
func TestInstall(t *testing.T) {
	for name, source := range map[string]string{
		"wheel": `make -sC ../.. wheel; source=$(echo ../../.bin/gangrun-*.whl)`,
		"git URL": `mkdir -p "$1/clone/jobspecs"; cp -r . "$1/clone/jobspecs/gangrun"
			(cd "$1/clone"; git init -q; git config uploadpack.allowFilter true; git add .
				git -c user.name=test -c user.email=test@example.com commit -qm test --no-gpg-sign)
			source="gangrun @ git+file://localhost$1/clone#subdirectory=jobspecs/gangrun"`,
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			shell(t, source+`
				"$(../../.tools/python/provide build)" -m pip install --no-index --no-build-isolation --target "$1/site" "$source"
				ls "$1"/site/{gangrun/py.typed,bin/gangrun-engine}
				PYTHONPATH=$1/site "$python" -S "$1/site/bin/gangrun-diffusers" 2>&1 | grep -F 'its extra [diffusers]'`, dir)
			out := shell(t, `PYTHONPATH=$1 "$python" -S tests/testdata/flawed.py --params '{"x": 1}' --out "$2" --verify-resume`,
				filepath.Join(dir, "site"), dir)
			if !strings.Contains(out, "exact:") {
				t.Error(out)
			}
		})
	}
}

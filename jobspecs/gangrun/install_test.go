package gangrun

import (
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/gangd/gangd/jobspecs/pythontest"
)

// wheelLock keeps parallel tests from building the wheel concurrently.
var wheelLock sync.Mutex

// buildWheel brings the wheel in .bin up to date.
func buildWheel(t *testing.T) {
	t.Helper()
	pythontest.DependOn(t, "../../Makefile")
	wheelLock.Lock()
	defer wheelLock.Unlock()
	runShell(t, "pytest", "make -sC ../.. wheel")
}

// Each installation method gives a package with type information, which can run a program with only the standard library.
func TestInstall(t *testing.T) {
	t.Parallel()
	buildWheel(t)
	builder := pythontest.Interpreter(t, "build")
	for name, source := range map[string]string{
		"wheel": `source=$(echo ../../.bin/gangrun-*.whl)`,
		"git URL": `mkdir -p "$1/clone/jobspecs"; cp -r . "$1/clone/jobspecs/gangrun"
			(cd "$1/clone"; git init -q; git config uploadpack.allowFilter true; git add .
				git -c user.name=test -c user.email=test@example.com commit -qm test --no-gpg-sign)
			source="gangrun @ git+file://localhost$1/clone#subdirectory=jobspecs/gangrun"`,
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			runShell(t, "pytest", source+`
				"$2" -m pip install --no-index --no-build-isolation --target "$1/site" "$source"
				ls "$1"/site/{gangrun/py.typed,bin/gangrun-engine}
				PYTHONPATH=$1/site "$python" -S "$1/site/bin/gangrun-diffusers" 2>&1 | grep -F 'its extra [diffusers]'`, dir, builder)
			out := runShell(t, "pytest", `PYTHONPATH=$1 "$python" -S tests/testdata/flawed.py --params '{"x": 1}' --out "$2" --verify-resume`,
				filepath.Join(dir, "site"), dir)
			if !strings.Contains(out, "exact:") {
				t.Error(out)
			}
		})
	}
}

// Each case first installs different code. pip would keep that code if it had the same version number as the new code.
func TestInstall_ReplacesEarlierCode(t *testing.T) {
	t.Parallel()
	buildWheel(t)
	builder := pythontest.Interpreter(t, "build")

	const (
		release04    = `git -C ../.. archive 9f687a1c:jobspecs/gangrun | tar -x -C "$1/earlier"`
		earlierBuild = `cp -r pyproject.toml src "$1/earlier"; echo '# changed' >>"$1/earlier/src/gangrun/diffusers/render.py"`
		wheel        = `source=$(echo ../../.bin/gangrun-*.whl)`
		directory    = `source=$PWD`
	)
	// The new virtual environment imports pip and flit from the builder's environment.
	const upgrade = `
		"$2" -m venv --without-pip "$1/venv"
		site=$(echo "$1"/venv/lib/python*/site-packages)
		"$2" -c 'import flit_core, pip; print(flit_core.__path__[0] + "/..", pip.__path__[0] + "/..", sep="\n")' >"$site/builder.pth"
		for package in "$1/earlier" "$source"; do
			"$1/venv/bin/python" -m pip install --no-index --no-build-isolation --no-compile "$package"
		done
		diff --recursive --brief --exclude=__pycache__ src/gangrun "$site/gangrun"`

	for _, c := range []struct{ name, earlier, source string }{
		{"the wheel replaces release 0.4", release04, wheel},
		{"the wheel replaces an earlier build", earlierBuild, wheel},
		{"the source directory replaces an earlier build", earlierBuild, directory},
	} {
		t.Run(c.name, func(t *testing.T) {
			script := "mkdir \"$1/earlier\"\n" + c.earlier + "\n" + c.source + upgrade
			runShell(t, "pytest", script, t.TempDir(), builder)
		})
	}
}

// Package pythontest lets Go tests run Python code, and keeps go test's result cache correct for them.
//
// The cache sees only the files and variables that the test process itself reads, not those of its child processes.
package pythontest

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// root is the path of the repository's root, relative to a package directly under jobspecs.
const root = "../.."

// Interpreter returns the path of a Python with the packages of .tools/python/NAME.txt, and installs them on first use.
func Interpreter(t testing.TB, name string) string {
	t.Helper()
	provideScript := filepath.Join(root, ".tools/python/provide")
	DependOn(t, provideScript, filepath.Join(root, ".tools/python", name+".txt"))
	for _, variable := range []string{"GANGD_" + strings.ToUpper(name) + "_PYTHON", "GANGD_TOOLS_CACHE", "PATH"} {
		_ = os.Getenv(variable) // the script reads it, so go test's cache must depend on it
	}
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), provideScript, name)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("provide the Python environment %q: %v\n%s", name, err, &stderr)
	}
	return strings.TrimSpace(string(out))
}

// DependOn makes go test run the test again after a change to one of the files or directory trees.
func DependOn(t testing.TB, paths ...string) {
	t.Helper()
	for _, path := range paths {
		if err := filepath.WalkDir(path, statForCache); err != nil {
			t.Fatal(err)
		}
	}
}

// statForCache calls os.Stat on the path, which makes go test's cache depend on the file.
func statForCache(path string, _ fs.DirEntry, err error) error {
	if err != nil {
		return err
	}
	_, err = os.Stat(path)
	return err
}

package launchers

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
)

// These tests cover what needs no real launcher. TestLaunchers in e2e runs the real ones.

// interpreter returns the path of python3 itself, because a version manager's shim is slow.
var interpreter = sync.OnceValues(func() ([]byte, error) {
	return exec.Command("python3", "-c", "import sys; print(sys.executable, end='')").Output()
})

// runPython runs Python with the archive and then pythonPath on its PYTHONPATH, and returns all that it prints.
func runPython(t *testing.T, pythonPath, variables string, args ...string) string {
	t.Helper()
	content, err := archive()
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), archiveName)
	if err := os.WriteFile(path, []byte(content), 0o644); err != nil {
		t.Fatal(err)
	}
	python, err := interpreter()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), string(python), append([]string{"-B"}, args...)...)
	cmd.Env = slices.Concat(os.Environ(), []string{"PYTHONPATH=" + path + ":" + pythonPath}, strings.Fields(variables))
	output, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil {
		t.Fatal(err)
	}
	return string(output)
}

func TestPython_OtherProgramsKeepTheirPathAndSitecustomize(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "sitecustomize.py"), []byte("print('own'); name = 'mine'"), 0o644); err != nil {
		t.Fatal(err)
	}
	const program = "import sys, sitecustomize; print(sitecustomize.name, sys.path[1], 'argparse' in sys.modules)"
	if got, want := runPython(t, dir, "", "-c", program), "own\nmine "+dir+" False\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// Two versions of a package can have files of one size and time, which Python's own check cannot tell apart.
func TestPython_EnvironmentsShareTheBytecodeOfTheSameFile(t *testing.T) {
	const program = `
import glob, os, sys
sys.path.append(os.environ["PYTHONPATH"].split(":")[0])
import gangd_bytecode
os.chdir(sys.argv[1])
gangd_bytecode.redirect(os.getcwd(), os.getcwd() + "/bytecode")
sys.dont_write_bytecode = False
for version in "12":
    with open(version, "w") as source:
        source.write("VERSION = " + version)
    os.utime(version, (0, 0))
for environment, version in ("a1", "b1", "c2"):
    os.mkdir(environment)
    os.link(version, environment + "/package.py")
    sys.path.insert(0, os.path.abspath(environment))
    print(__import__("package").VERSION, len(glob.glob("bytecode/*/*")), end=", ")
    del sys.modules["package"]
`
	if got, want := runPython(t, "", "", "-c", program, t.TempDir()), "1 1, 1 1, 2 2, "; got != want {
		t.Errorf("got the versions and numbers of bytecode files %q, want %q", got, want)
	}
}

func TestPython_Torchrun(t *testing.T) {
	const (
		member1 = "GROUP_WORLD_SIZE=2 PET_NODE_RANK=1 PET_MASTER_ADDR=a PET_MASTER_PORT=7 PET_RDZV_ENDPOINT=a:7 CUDA_VISIBLE_DEVICES=4,5,6 "
		run     = member1 + "PET_NNODES=2 PET_NPROC_PER_NODE=3"
		job     = member1 + "PET_NNODES=1:2"
		perGPU  = "LOCAL_WORLD_SIZE=2 TORCHELASTIC_RUN_ID=g GANGD_GANG_ID=g"
		alone   = "nnodes=1 node_rank=0 master_addr=127.0.0.1 rdzv_endpoint="
	)
	for _, c := range []struct{ variables, options, want string }{
		{run, "--rdzv_backend=c10d --rdzv_endpoint=localhost:0", "nnodes=2 rdzv_endpoint=a:7"},
		{run, "--standalone", "omit --standalone."},
		{run, "--nnodes=1", "omit --nnodes=1."},
		{run, "--nnodes=4", "omit --nnodes"},
		{run, "--nnodes=2 --node_rank=0 --master_addr=127.0.0.1", "nnodes=2 node_rank=1 master_addr=a"},
		{run, "--nnodes=4 --rdzv_endpoint=b:9", "nnodes=4 rdzv_endpoint=b:9"},
		{run + " PET_NNODES=1", "", alone},
		{run + " GANGD_LAUNCHER=1", "", alone},
		{job, "", "nnodes=1:2 nproc_per_node=3 node_rank=1 rdzv_endpoint=a:7"},
		{job, "--nproc_per_node=1", "nnodes=1:2 nproc_per_node=1"},
		{job, "--standalone", alone + " nproc_per_node=1"},
		{job, "--nnodes=1 --master_port=9", alone + " master_port=9"},
		{job, "--nnodes=2 --node_rank=0 --master_addr=b", "nnodes=2 node_rank=0 master_addr=b master_port=29500 rdzv_endpoint="},
		{perGPU, "", "omit one"},
	} {
		args := strings.Fields("-m torchrun " + c.options + " train.py")
		output := runPython(t, "testdata", c.variables, args...)
		for want := range strings.FieldsSeq(c.want) {
			if !slices.Contains(strings.Fields(output), want) {
				t.Errorf("%s %s: want %s in %q", c.variables, args, want, output)
			}
		}
	}
}

package container

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/plugins/driver/cgroup"
	"github.com/gangd/gangd/plugins/driver/process"
)

const (
	tenantID, tenantGroup = 2100000001, 4242
	subordinate           = gang.FirstSubordinateID + 7*gang.SubordinateIDs
	envLab                = "GANGD_TEST_CONTAINER_LAB"
)

// spawner reaps all children, so it also starts the tests' own commands.
var spawner *process.Spawner

// TestMain runs the tests in a private mount namespace.
func TestMain(m *testing.M) {
	switch {
	case len(os.Args) > 1 && os.Args[1] == Argument:
		os.Exit(Main())
	case os.Geteuid() != 0:
	case os.Getenv(envLab) == "":
		dir, err := os.MkdirTemp("", "lab")
		err = cmp.Or(err, os.Chmod(dir, 0o755))
		if err != nil {
			panic(err)
		}
		cmd := exec.Command(ownBinary, os.Args[1:]...)
		cmd.Env = append(os.Environ(), envLab+"="+dir)
		cmd.Stdout = os.Stdout
		cmd.Stderr = os.Stderr
		cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
		if err := cmp.Or(cmd.Run(), os.RemoveAll(dir)); err != nil {
			fmt.Println(err)
			os.Exit(1)
		}
		return
	default:
		syscall.Umask(0o022)
		var err error
		spawner, err = process.NewSpawner(cgroup.Group{})
		if err != nil {
			panic(err)
		}
	}
	m.Run()
}

// lab is a test directory with the layer "base", which contains programs copied from this machine.
type lab struct {
	*testing.T
	dir string
}

func newLab(t *testing.T) lab {
	if spawner == nil && os.Getenv("CI") == "" {
		t.Skip("containers need root")
	}
	dir, err := os.MkdirTemp(os.Getenv(envLab), "")
	l := lab{t, dir}
	l.must(cmp.Or(err, Check(dir), os.Chmod(dir, 0o755)))
	l.runOnHost(`mkdir -p base/bin base/etc base/home/app base/root; mkdir -m 1777 base/tmp; mkdir -m 700 private
		programs=$(for p in sh cat chown id ls mkdir mount readlink rm setpriv stat touch; do command -v $p; done)
		cp $programs base/bin; cp --parents $(ldd $programs | grep -o '/[^ ]*\.so[^ ]*' | sort -u) base
		cd base; cp bin/id bin/sudo-id; chmod 4755 bin/sudo-id
		printf 'root:x:0:0::/root:/bin/sh\napp:x:1000:1000::/home/app:/bin/sh' >etc/passwd
		printf 'root:x:0:\napp:x:1000:\nvideo:x:44:app\n' >etc/group
		echo image >tmp/file; echo root >root/file; echo app >home/app/file
		chown -R 1000:1000 home/app; chmod 700 root home/app`)
	return l
}

func (l lab) must(err error) {
	l.Helper()
	if err != nil {
		l.Fatal(err)
	}
}

func (l lab) path(name string) string { return filepath.Join(l.dir, name) }

// output runs a command and returns its output, with all white space collapsed. It fails the test if the command fails.
func (l lab) output(c process.Command) string {
	l.Helper()
	r, w, err := os.Pipe()
	l.must(err)
	defer r.Close()
	prepared, err := spawner.Prepare(c)
	l.must(err)
	child, err := prepared.Start(w, w)
	l.must(cmp.Or(err, w.Close()))
	out, _ := io.ReadAll(r)
	<-child.Done()
	if child.Exit().Code != 0 {
		l.Fatalf("%q %v:\n%s", c.Argv, child.Exit(), out)
	}
	return strings.Join(strings.Fields(string(out)), " ")
}

func (l lab) runOnHost(script string) string {
	l.Helper()
	return l.output(process.Command{Path: "/bin/sh", Argv: []string{"sh", "-ec", script}, Dir: l.dir, Env: []string{"PATH=" + process.DefaultPath}})
}

// requireOutput runs a script in a container, and checks its output. The script can call "denied COMMAND", which
// fails unless COMMAND fails.
func (l lab) requireOutput(c *Container, script, want string, env ...string) {
	l.Helper()
	const denied = `denied() { if ("$@") 2>/dev/null; then echo "allowed: $*"; exit 1; fi; }; `
	if got := l.output(c.Command(process.Command{Argv: []string{"sh", "-ec", denied + script}, Dir: "/", Env: append(env, "PATH=/bin")})); got != want {
		l.Errorf("%s:\n got %s\nwant %s", script, got, want)
	}
}

func (l lab) config(c Config, layers ...string) Config {
	for _, layer := range append([]string{"base"}, layers...) {
		c.Layers = append(c.Layers, l.path(layer))
	}
	c.Dir, _ = os.MkdirTemp(l.path("private"), "")
	c.Host = cmp.Or(c.Host, &process.Credential{UID: tenantID, GID: tenantID, Groups: []int{tenantGroup}})
	c.SubordinateIDs = cmp.Or(c.SubordinateIDs, subordinate)
	c.Log = hclog.NewNullLogger()
	return c
}

func (l lab) open(c Config, layers ...string) *Runtime {
	l.Helper()
	r, err := Open(l.Context(), spawner, l.config(c, layers...))
	l.must(err)
	l.Cleanup(func() { l.must(r.Clear()) })
	return r
}

func (l lab) create(r *Runtime, binds ...Bind) *Container {
	l.Helper()
	c, err := r.Create(l.Context(), Spec{Binds: binds, Dir: "/", Program: "sh"})
	l.must(err)
	return c
}

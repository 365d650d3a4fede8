package e2e

import (
	"archive/tar"
	"bytes"
	"fmt"
	"io"
	"log"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	ociregistry "github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"github.com/gangd/gangd/internal/gang"
)

// imageScript checks its container, and saves on SIGUSR1. It ends once it has been resumed.
const imageScript = `
fail() { echo "wrong in the container: $1" >&2; exit 1; }
[ "$FROM_IMAGE $FROM_TEMPLATE" = "image template" ] || fail "precedence of variables"
[ -d "$TRITON_LIBCUDA_PATH" ] || fail "TRITON_LIBCUDA_PATH"
[ -z "$TF_DATA_DIR" ] || fail "the node's environment"
case "$NVIDIA_VISIBLE_DEVICES $CUDA_VISIBLE_DEVICES $CUDA_DEVICE_ORDER" in GPU-*\ [0-7]*\ PCI_BUS_ID) ;; *) fail "GPUs" ;; esac
[ "$GANGD_PARAM_text" = "it's \"\$(echo)\",
ok" ] || fail "params: $GANGD_PARAM_text"
[ "$(cat "$GANGD_MODEL_DIR/weights")" = pushed ] || fail "weights"
touch "$GANGD_MODEL_DIR/new" 2>/dev/null && fail "writable weights"
[ "$(cat volume/data)" = mounted ] || fail "volume"
touch volume/new 2>/dev/null && fail "writable volume"
[ -e "$GANGD_CHECKPOINT_DIR/state" ] && exit 0
trap 'echo saved >"$GANGD_CHECKPOINT_DIR/state"' USR1
trap 'echo "got SIGTERM" | cat; exit 0' TERM
echo "handlers installed"
while :; do sleep 0.2; done
`

// imageVolume returns a client_config that gives the first nodes the host volume that imageScript reads.
func imageVolume(t *testing.T, nodes int) string {
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, "data"), []byte("mounted"), 0o644))
	configs := make(map[string]string)
	for i := range nodes {
		configs[fmt.Sprint("client-", i)] = fmt.Sprintf(`host_volume "data" { path = %q }`, dir)
	}
	return string(gang.Encode(configs))
}

const imageTask = `
volume "data" {
  type      = "host"
  source    = "data"
  read_only = true
}
task "runner" {
  volume_mount {
    volume      = "data"
    destination = "volume"
  }
  env {
    FROM_TEMPLATE = "template"
  }`

// imageLayer returns a tar file with programs of this machine, their libraries, and imageScript.
func imageLayer(t testing.TB, programs ...string) []byte {
	var layer bytes.Buffer
	w := tar.NewWriter(&layer)
	add := func(path string, content []byte) {
		must(t, w.WriteHeader(&tar.Header{Name: path[1:], Mode: 0o755, Size: int64(len(content))}))
		_, err := w.Write(content)
		must(t, err)
	}
	for path, source := range programFiles(t, programs...) {
		content, err := os.ReadFile(source)
		must(t, err)
		add(path, content)
	}
	add("/app/train.sh", []byte(imageScript))
	must(t, w.Close())
	return layer.Bytes()
}

func pushImage(t testing.TB, reference string, content []byte) {
	layer, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(content)), nil })
	must(t, err)
	img, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{OS: "linux", Architecture: runtime.GOARCH, RootFS: v1.RootFS{Type: "layers"},
		Config: v1.Config{Env: []string{"PATH=/bin", "FROM_IMAGE=image", "FROM_TEMPLATE=image", "NVIDIA_VISIBLE_DEVICES=all"}}})
	must(t, err)
	img, err = mutate.AppendLayers(img, layer)
	must(t, err)
	ref, err := name.ParseReference(reference)
	must(t, err)
	must(t, remote.Write(ref, img))
}

func (c *testCluster) registerImageTemplate(id, image, config string) {
	job, err := os.ReadFile(filepath.Join(c.root, "jobspecs/ddim/ddim.nomad.hcl"))
	must(c.t, err)
	config = fmt.Sprintf("config {\nimage = %q\nready_timeout = \"2m\"\n%s\n}", image, config)
	text := regexp.MustCompile(`config \{[^}]*\}`).ReplaceAllLiteralString(string(job), config)
	path := filepath.Join(c.t.TempDir(), "boxed.nomad.hcl")
	must(c.t, os.WriteFile(path, []byte(strings.NewReplacer(`job "ddim"`, fmt.Sprintf("job %q", id), `task "runner" {`, imageTask).Replace(text)), 0o644))
	c.run("nomad", "job", "run", path)
}

// testContainerImages runs gangs from an OCI image on one node, and preempts them.
func testContainerImages(t *testing.T, c *testCluster) {
	if os.Geteuid() != 0 && os.Getenv("CI") == "" {
		t.Skip("images need root")
	}
	origin := httptest.NewServer(ociregistry.New(ociregistry.Logger(log.New(io.Discard, "", 0))))
	defer origin.Close()
	image := origin.Listener.Addr().String() + "/team/runner:1"
	pushImage(t, image, imageLayer(t, "sh", "cat", "sleep", "touch", filepath.Join(c.root, ".bin/gangd-ddim")))
	if out, _ := c.tryRun("gangd", "model", "pull", image+"0"); !strings.Contains(out, "not found") {
		t.Errorf("pull of a missing tag printed %s, want \"not found\"", out)
	}
	c.run("gangd", "model", "pull", image)
	origin.Close() // the gangs must run without the registry

	script := c.startImageScript(image)
	c.registerImageTemplate("boxed", image, `command = "/bin/gangd-ddim"
		private_network = true`)
	const params = smallParams + "steps = 75\n"
	runner := c.submitForTest(withTemplate("boxed", gangFile("boxed", preemptible(2), params+"step_ms = 200"+slowFirstAttempt(55))))
	c.awaitFirstStep(runner)
	containers := c.requireConfinedContainers(3)
	if out, _ := c.tryRun("gangd", "model", "remove", "-all", "image:"+image); !strings.Contains(out, "in use") {
		t.Errorf("removal of an image in use printed %s, want a refusal", out)
	}

	c.awaitState(c.submitForTest(gangFile("urgent", shape(8, 8, `tier = "interactive"`), smallParams+"steps = 2")), waitTimeout, gang.Succeeded)
	undisturbed := c.awaitState(c.submitForTest(withTemplate("boxed", gangFile("reference", shape(2, 2), params))), waitTimeout, gang.Succeeded)
	for _, id := range []gang.ID{script, runner} {
		if s := c.awaitState(id, 2*waitTimeout, gang.Succeeded); s.Attempt != 2 || s.Attempts[0].SavedStep == 0 {
			t.Errorf("the attempts of %s are %+v, want one resume from a checkpoint", id, s.Attempts)
		}
	}
	if c.status(runner).Artifact.SHA256 != undisturbed.Artifact.SHA256 {
		t.Error("the resumed result differs from that of an undisturbed run")
	}
	c.awaitFirstAttemptLog(script, "got SIGTERM")
	c.awaitReaped(containers, waitTimeout)
	c.awaitIdle(waitTimeout)
	c.run("gangd", "model", "remove", "-all", "image:"+image)
	c.run("gangd", "model", "remove", "-all", "script")
	c.awaitImageRemoved()
}

func preemptible(gpus int) string {
	return shape(gpus, gpus, `tier = "background"`, `estimate = "1h"`, "checkpoint {}")
}

// startImageScript runs imageScript under a shell that a checkpoint signal would kill.
func (c *testCluster) startImageScript(image string) gang.ID {
	model := c.t.TempDir()
	must(c.t, os.WriteFile(filepath.Join(model, "weights"), []byte("pushed"), 0o644))
	c.run("gangd", "model", "push", "script", model)
	c.registerImageTemplate("script", image, `command = "sh"
		args = ["-c", "trap : TERM; sh /app/train.sh; exit $?"]
		protocol = "none"`)
	id := c.submitForTest(withTemplate("script", gangFile("script", preemptible(1), `text = "it's \"$(echo)\",\nok"`)))
	c.awaitState(id, 2*waitTimeout, gang.Running)
	c.awaitFirstAttemptLog(id, "handlers installed")
	return id
}

func (c *testCluster) awaitFirstAttemptLog(id gang.ID, text string) {
	c.eventually(waitTimeout, "the log has "+text, func() string {
		if out, _ := c.tryRun("gangd", "logs", "-attempt", "1", string(id)); !strings.Contains(out, text) {
			return "the log is: " + out
		}
		return ""
	})
}

func (c *testCluster) containerProcesses() []process {
	return slices.DeleteFunc(processes(), func(p process) bool {
		return p.getenv("FROM_IMAGE") == "" || !strings.Contains(p.getenv("NOMAD_TASK_DIR"), c.dir)
	})
}

// requireConfinedContainers checks that containers stay in their lanes' cgroups and networks, and returns their processes.
func (c *testCluster) requireConfinedContainers(atLeast int) []process {
	inside := c.containerProcesses()
	if len(inside) < atLeast {
		c.t.Errorf("%d processes run in containers, want at least %d", len(inside), atLeast)
	}
	hostNetwork, _ := os.Readlink("/proc/self/ns/net")
	for _, p := range inside {
		if own, _ := os.Readlink(fmt.Sprintf("/proc/%d/ns/net", p.pid)); own == hostNetwork && p.getenv("GANGD_PRIVATE_NETWORK") != "" {
			c.t.Errorf("%q is in the host's network", p.cmdline)
		}
		groups, err := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", p.pid))
		if err == nil && !strings.HasPrefix(p.cmdline, "sleep") && !bytes.Contains(groups, []byte(filepath.Base(p.getenv("GANGD_LANE_DIR")))) {
			c.t.Errorf("%q is outside its lane's cgroup:\n%s", p.cmdline, groups)
		}
	}
	return inside
}

func (c *testCluster) awaitImageRemoved() {
	c.eventually(waitTimeout, "nothing is left of the image", func() string {
		left, _ := filepath.Glob(filepath.Join(filepath.Dir(c.dir), "blob/weights/*/*"))
		for _, p := range c.containerProcesses() {
			left = append(left, p.cmdline)
		}
		return strings.Join(left, ", ")
	})
}

// programFiles maps paths in a new root directory to programs of this machine and their libraries.
func programFiles(t testing.TB, programs ...string) map[string]string {
	sources := make(map[string]string)
	for _, program := range programs {
		path, err := exec.LookPath(program)
		must(t, err)
		sources["/bin/"+filepath.Base(path)] = path
		libraries, _ := exec.Command("ldd", path).Output() // fails for a static program
		for _, library := range regexp.MustCompile(`/\S+`).FindAllString(string(libraries), -1) {
			sources[library] = library
		}
	}
	return sources
}

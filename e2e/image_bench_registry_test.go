package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
)

// dockerRegistry is Docker's registry server on loopback. All its tags extend one base image.
type dockerRegistry struct {
	address, log string
	base         v1.Image
}

func startDockerRegistry(t testing.TB, port int, layerDir string) dockerRegistry {
	c := &testCluster{t: t, dir: t.TempDir()}
	r := dockerRegistry{address: fmt.Sprint("127.0.0.1:", port), log: filepath.Join(c.dir, "log")}
	log, err := os.Create(r.log)
	must(t, err)
	defer log.Close()
	config := fmt.Sprintf("version: 0.1\nhttp: {addr: %q}\nstorage: {filesystem: {rootdirectory: %q}}\n", r.address, c.dir)
	cmd := exec.CommandContext(t.Context(), "docker-registry", "serve", c.writeFile("config.yml", config))
	cmd.Env = []string{"HOME=" + c.dir, "OTEL_TRACES_EXPORTER=none"} // version 3 exports traces by default
	cmd.Stdout = log
	cmd.Stderr = log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	must(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() })
	c.eventually(waitTimeout, "the registry listens", func() string {
		text := c.readText(r.log)
		return missingUnless(strings.Contains(text, "listening on"), "the log is: %s", text)
	})

	r.base, err = mutate.ConfigFile(empty.Image, &v1.ConfigFile{OS: "linux", Architecture: runtime.GOARCH, RootFS: v1.RootFS{Type: "layers"},
		Config: v1.Config{Env: []string{"PATH=/opt/conda/bin:/usr/sbin:/usr/bin:/sbin:/bin"}}})
	must(t, err)
	files, _ := filepath.Glob(filepath.Join(layerDir, "*.tar.gz"))
	if len(files) == 0 {
		t.Fatalf("%s has no layers", layerDir)
	}
	for _, file := range files {
		layer, err := tarball.LayerFromFile(file)
		must(t, err)
		r.base, err = mutate.AppendLayers(r.base, layer)
		must(t, err)
	}
	return r
}

// push stores the base image with further layers, and returns its reference.
func (r dockerRegistry) push(t testing.TB, tag string, layers ...v1.Layer) string {
	img, err := mutate.AppendLayers(r.base, layers...)
	must(t, err)
	ref, err := name.ParseReference(r.address + "/team/pytorch:" + tag)
	must(t, err)
	must(t, remote.Write(ref, img))
	return ref.String()
}

// sentBytes sums the sizes of the GET responses in the access log.
func (r dockerRegistry) sentBytes(t testing.TB) (total float64) {
	log, err := os.ReadFile(r.log)
	must(t, err)
	for _, match := range regexp.MustCompile(`"GET \S+ HTTP/\S+" \d+ (\d+)`).FindAllSubmatch(log, -1) {
		size, err := strconv.ParseFloat(string(match[1]), 64)
		must(t, err)
		total += size
	}
	return total
}

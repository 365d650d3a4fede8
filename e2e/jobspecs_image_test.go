package e2e

import (
	"bytes"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	ociregistry "github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"github.com/gangd/gangd/internal/gang"
)

// passwordRegistry is an OCI registry on loopback that requires a password.
type passwordRegistry struct {
	*httptest.Server
	t                  *testing.T
	username, password string
}

// startPasswordRegistry calls the observers before it answers an authorized request.
func startPasswordRegistry(t *testing.T, observers ...func(*http.Request)) passwordRegistry {
	r := passwordRegistry{t: t, username: "ci", password: "correct-horse-battery"}
	images := ociregistry.New(ociregistry.Logger(log.New(io.Discard, "", 0)))
	r.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		if username, password, _ := request.BasicAuth(); username != r.username || password != r.password {
			w.Header().Set("WWW-Authenticate", `Basic realm="test"`)
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		for _, observe := range observers {
			observe(request)
		}
		images.ServeHTTP(w, request)
	}))
	t.Cleanup(r.Close)
	return r
}

// push stores an image under REPOSITORY:TAG, and returns its full reference. config holds its
// ENTRYPOINT, CMD, ENV and WORKDIR. The layers are tar files, such as those of imageLayer.
func (r passwordRegistry) push(repository string, config v1.Config, layers ...[]byte) string {
	config.Env = append([]string{"PATH=/bin"}, config.Env...)
	img, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{OS: "linux", Architecture: runtime.GOARCH, RootFS: v1.RootFS{Type: "layers"}, Config: config})
	must(r.t, err)
	for _, content := range layers {
		layer, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(content)), nil })
		must(r.t, err)
		img, err = mutate.AppendLayers(img, layer)
		must(r.t, err)
	}
	reference := r.Listener.Addr().String() + "/" + repository
	ref, err := name.ParseReference(reference)
	must(r.t, err)
	must(r.t, remote.Write(ref, img, remote.WithAuth(&authn.Basic{Username: r.username, Password: r.password})))
	return reference
}

// ownImageScript is an ENTRYPOINT that describes its container. It saves and exits on SIGUSR1, and ends once it has
// been resumed.
const ownImageScript = `
mkdir "$HOME/.cache" && touch "$HOME/.cache/x" /bin/x x || exit 1
trap 'echo saved >"$GANGD_CHECKPOINT_DIR/state"; exit 0' USR1
until [ -e "$GANGD_CHECKPOINT_DIR/state" ]; do sleep 0.1; done
echo "args=$* dir=$PWD home=$HOME path=$PATH env=$A,$B secret=${#S} file=$(cat "$GANGD_FILES_DIR/note") gpu=${NVIDIA_VISIBLE_DEVICES%%-*}"
`

// testGangImages runs a tenant's private image as that tenant.
func testGangImages(t *testing.T, c *testCluster) {
	c.unprivilegedUser()
	job, err := os.ReadFile(filepath.Join(c.root, "jobspecs/custom/custom.nomad.hcl"))
	must(t, err)
	c.run("nomad", "job", "run", c.writeFile("own-image.nomad.hcl", strings.NewReplacer(
		`job "custom"`, `job "own-image"`, `allow_overrides = [`, "checkpoint_signal = \"SIGUSR1\"\nallow_overrides = [\"image\", ", "14336", "0").Replace(string(job))))
	t.Cleanup(func() { c.run("nomad", "job", "stop", "-purge", "-detach", "own-image") })

	origin := startPasswordRegistry(t)
	image := origin.push("team/app:1", v1.Config{
		Entrypoint: []string{"sh", "-c", ownImageScript, "entrypoint"}, Cmd: []string{"from", "cmd"}, WorkingDir: "/workspace",
		Env: []string{"A=$image", "B=image", "NVIDIA_VISIBLE_DEVICES=all"},
	}, imageLayer(t, "sh", "cat", "mkdir", "touch", "sleep"))
	c.writeFile("note", "uploaded")
	attributes := fmt.Sprintf(`
		template      = "own-image"
		gpus          = 1
		infra_retries = 0
		image         = %q
		env           = { B = "gang" }
		secret_env    = { S = "12345" }
		files         = ["note"]
		checkpoint { every = "2s" }
	`, image)
	owner := c.tenantUser("image-owner")
	other := c.tenantUser("image-other")
	id := owner.submit(attributes + fmt.Sprintf("image_auth = { username = %q, password = %q }", origin.username, origin.password))
	if strings.Contains(c.run("consul", "kv", "get", "-recurse", "gangd/"), origin.password) {
		t.Error("the password is stored")
	}
	if out, err := c.runWithToken(other.name, "submit", c.writeFile("other.hcl", "gang \"other\" {"+attributes+"}")); err == nil || !strings.Contains(out+err.Error(), "set image_auth") {
		t.Errorf("another tenant's submission: got %s, %v; want a refusal that asks for image_auth", out, err)
	}
	if own, foreign := owner.run("model", "list"), other.run("model", "list"); !strings.Contains(own, "team/app") || strings.Contains(foreign, "team/app") {
		t.Errorf("want the image listed only for its owner; the owner lists:\n%s\nanother tenant lists:\n%s", own, foreign)
	}
	c.awaitState(gang.ID(id), 2*waitTimeout, gang.Succeeded)
	requireSubstrings(t, owner.run("logs", id), "args=from cmd dir=/workspace home=/root path=/bin env=$image,gang secret=5 file=uploaded gpu=GPU")
	c.awaitIdle(waitTimeout)
	c.run("gangd", "model", "remove", "-all", "tenant-image:image-owner:"+strings.TrimSuffix(image, ":1"))
}

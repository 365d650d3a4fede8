package e2e

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"github.com/gangd/gangd/internal/gang"
)

// jobWithoutAuth relies on the credential helper of Nomad's client. Its format argument is the image.
const jobWithoutAuth = `
job "private" {
  type = "batch"
  group "g" {
    task "t" {
      driver = "docker"
      config {
        image   = %q
        command = "sh"
        args    = ["-c", "echo running $VERSION"]
      }
      resources {
        memory = 256
        device "nvidia/gpu" { count = 1 }
      }
    }
  }
}`

// fakeCredentialHelper responds with the content of the file "token" in its directory.
const fakeCredentialHelper = `#!/bin/sh
printf '{"Username": "AWS", "Secret": "%s"}' "$(cat "${0%/*}/token")"
`

// tokenRegistry serves the images of another registry, and accepts only its helper's current token.
type tokenRegistry struct {
	c         *testCluster
	images    passwordRegistry
	host, dir string
}

// startTokenRegistry restarts the agent with a Docker configuration that names the registry's helper.
func startTokenRegistry(t *testing.T, c *testCluster) *tokenRegistry {
	r := &tokenRegistry{c: c, images: startPasswordRegistry(t), dir: filepath.Join(c.dir, "docker")}
	server := httptest.NewServer(r)
	t.Cleanup(server.Close)
	r.host = server.Listener.Addr().String()
	must(t, os.Mkdir(r.dir, 0o755))
	must(t, os.Chmod(r.dir, 0o755))
	r.write("docker-credential-standin", fakeCredentialHelper)
	r.write("config.json", fmt.Sprintf(`{"credHelpers": {%q: "standin"}}`, r.host))

	envFile := filepath.Join(c.dir, "gangd-0", "env")
	env, err := os.ReadFile(envFile)
	must(t, err)
	env = fmt.Appendf(env, "\nexport HOME=%[1]s DOCKER_CONFIG=%[1]s PATH=%[1]s:$PATH\n", r.dir)
	must(t, os.WriteFile(envFile, env, 0o600))
	c.restartAgentWith("")
	return r
}

// write creates a file that the agent's user can read and run.
func (r *tokenRegistry) write(name, text string) {
	path := filepath.Join(r.dir, name)
	must(r.c.t, os.WriteFile(path, []byte(text), 0o755))
	must(r.c.t, os.Chmod(path, 0o755))
}

func (r *tokenRegistry) ServeHTTP(w http.ResponseWriter, request *http.Request) {
	token, err := os.ReadFile(filepath.Join(r.dir, "token"))
	if _, password, _ := request.BasicAuth(); err == nil && password == string(token) {
		request.SetBasicAuth(r.images.username, r.images.password)
	}
	r.images.Config.Handler.ServeHTTP(w, request)
}

// push stores an image that has its tag in $VERSION, and returns its reference.
func (r *tokenRegistry) push(repository, tag string) string {
	config := v1.Config{Env: []string{"VERSION=" + tag}}
	r.images.push(repository+":"+tag, config, imageLayer(r.c.t, "sh"))
	return r.host + "/" + repository + ":" + tag
}

// testGrantedCredentials pulls a private image with the agent's credential helper, whose token changes.
func testGrantedCredentials(t *testing.T, c *testCluster) {
	c.unprivilegedUser()
	c.run("nomad", "job", "run", "-detach", "jobspecs/jobspec/jobspec.nomad.hcl")
	origin := startTokenRegistry(t, c)
	origin.write("token", "token-of-monday")
	job := c.writeFile("private.nomad.hcl", fmt.Sprintf(jobWithoutAuth, origin.push("vision/train", "1")))
	granted, other := c.tenant("granted"), c.tenant("not-granted")
	requireSuccess := func(args ...string) gang.ID {
		words := strings.Fields(granted.run("gangd", args...))
		id := gang.ID(words[len(words)-1]) // the ID follows any notes
		c.awaitState(id, 2*waitTimeout, gang.Succeeded)
		requireSubstrings(t, granted.run("gangd", "logs", string(id)), "running 1")
		return id
	}

	config := c.configOf("gangd-0")
	config.reload(fmt.Sprintf(`tenant "granted" { image_credentials = ["%s/vision/*"] }`, origin.host))
	first := requireSuccess("submit", "-detach", job)
	other.requireRefusal([]string{"submit", "-detach", job}, "denied", "image_auth", "image_credentials")

	origin.write("token", "token-of-tuesday")
	requireSuccess("rerun", "-detach", string(first))
	engineer := newEngineer(t, granted, fstest.MapFS{"train.sh": {Data: []byte("echo running $VERSION")}})
	stdout, _ := engineer.requireRun(0, "-image", origin.push("vision/train", "2"), "--", "sh", "train.sh")
	requireSubstrings(t, stdout, "running 2")
	if strings.Contains(c.run("consul", "kv", "get", "-recurse", "gangd/")+c.agentOutput(), "token-of-") {
		t.Error("a token is stored or logged")
	}

	config.reload("")
	granted.requireRefusal([]string{"submit", "-detach", job}, "denied", "image_credentials")
	granted.requireRefusal([]string{"rerun", "-detach", string(first)}, "denied", "image_credentials")
	c.awaitIdle(waitTimeout)
	c.run("gangd", "model", "remove", "-all", "tenant-image:granted:"+origin.host+"/vision/train")
}

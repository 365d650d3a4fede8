package e2e

import (
	"io"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	v1 "github.com/google/go-containerregistry/pkg/v1"
)

// testRunInImage uses `gangd run` with an image from a registry that requires a password, and with a host volume.
func testRunInImage(t *testing.T, c *testCluster) {
	c.unprivilegedUser()
	c.run("nomad", "job", "run", "-detach", "-var", `volumes=["data"]`, "jobspecs/jobspec/jobspec.nomad.hcl")
	allowDataVolume(t, c)
	origin := startPasswordRegistry(t)
	image := origin.push("team/run:1", v1.Config{Env: []string{"PATH=/bin"}}, imageLayer(t, "sh", "cat", "chmod", "mkfifo", "rm", "sleep"))
	user := c.tenant("image-run-user")
	user.env = append(user.env, "GANGD_IMAGE_PASSWORD="+origin.password)
	e := newEngineer(t, user, fstest.MapFS{"train.sh": {Data: []byte(`cat /data/data; echo " $1"; echo weights >model.pt`)}})
	inImage := func(args ...string) []string {
		return append([]string{"-image", image, "-image-auth", origin.username}, args...)
	}

	results := filepath.Join(t.TempDir(), "results")
	stdout, _ := e.requireRun(0, inImage("-volume", "data:/data", "-o", results, "--", "sh", "train.sh", "${RANK}")...)
	requireSubstrings(t, stdout, "mounted", " ${RANK}\n")
	requireSubstrings(t, c.readFile(results, "model.pt"), "weights")

	const variables = `echo "${LOCAL_RANK-omitted} ${GROUP_RANK-removed} $MASTER_PORT"`
	stdout, _ = e.requireRun(0, inImage("-gpus", "2", "-env", "GROUP_RANK=", "-env", "MASTER_PORT=1", "--", "sh", "-c", variables)...)
	requireSubstrings(t, stdout, "omitted removed 1\n")
	e.requireRun(127, inImage("python")...)
	e.testSetupInImage(inImage)

	cmd, keyboard, screen := e.startOnTerminal(inImage("-t", "-env", "PS1=ready>", "--", "sh")...)
	readUntil(t, screen, "ready>")
	_, _ = io.WriteString(keyboard, "exit\n")
	readUntil(t, screen, "succeeded")
	must(t, cmd.Wait())

	c.awaitIdle(waitTimeout)
	c.run("gangd", "model", "remove", "-all", "tenant-image:image-run-user:"+strings.TrimSuffix(image, ":1"))
}

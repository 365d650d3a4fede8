package e2e

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"github.com/gangd/gangd/internal/gang"
)

// projectJob is a job that uploads a project. Its format arguments are the driver and further config attributes.
const projectJob = `
job "project" {
  type = "batch"
  meta {
    gangd_project       = "."
    gangd_files         = "added.txt,pkg/code"
    gangd_infra_retries = "0"
  }
  group "g" {
    volume "data" {
      type      = "host"
      source    = "data"
      read_only = true
    }
    task "t" {
      driver = %q
      config {
        command = "./train.sh"
        %s
      }
      volume_mount {
        volume      = "data"
        destination = "data"
      }
      template {
        destination = "local/run.sh"
        data        = "echo rendered {{ env \"NOMAD_ALLOC_INDEX\" }}"
      }
      resources {
        memory = 256
        device "nvidia/gpu" { count = 1 }
      }
    }
  }
}`

const projectScript = `#!/bin/sh -e
start=${PWD##*/}
cd "$GANGD_FILES_DIR"
echo edited >>local/own && echo new >local/new && echo new >new || exit 1
echo kept >../alloc/data/result && test -s "$NOMAD_ALLOC_DIR/data/result" || exit 1
test "$start" = pkg -o -s alloc/data/result # raw_exec has only ../alloc
echo "in $start:" *.txt $(sh local/run.sh) $(cat local/own data/data)
test "$start" != alloc # this job leaves partial output
`

// testProjectsRunAsTenant starts an uploaded project under each kind of driver.
func testProjectsRunAsTenant(t *testing.T, c *testCluster) {
	c.unprivilegedUser()
	c.run("nomad", "job", "run", "-detach", "-var", `volumes=["data"]`, "-var", "program="+torchPython(t), "jobspecs/jobspec/jobspec.nomad.hcl")
	allowDataVolume(t, c)
	origin := startPasswordRegistry(t)
	image := origin.push("team/project:1", v1.Config{WorkingDir: "/workspace"}, imageLayer(t, "sh", "cat"))
	user := c.tenant("project-user")
	user.env = append(user.env, "PATH="+c.bin+":"+os.Getenv("PATH"))
	must(t, os.CopyFS(filepath.Join(c.dir, "project"), fstest.MapFS{
		".gitignore": {Data: []byte("*.txt")}, "private.txt": {}, "added.txt": {}, "pkg/code": {}, "local/own": {}, "local/run.sh": {},
		"data/data": {Data: []byte("uploaded")}, "train.sh": {Data: []byte(projectScript), Mode: 0o755},
	}))
	container := fmt.Sprintf("image = %q\nauth {\nusername = %q\npassword = %q\n}", image, origin.username, origin.password)
	wants := make(map[string]string)
	for _, job := range []struct{ driver, config, start, data string }{
		{"exec", "", "gang-files", "mounted"},
		{"raw_exec", `work_dir = "pkg"`, "pkg", "mounted"},
		{"exec", `work_dir = "${NOMAD_ALLOC_DIR}"`, "alloc", "mounted"},
		{"docker", container, "gang-files", "uploaded"},
	} {
		words := strings.Fields(user.run("gangd", "submit", "-detach", c.writeFile("project/job.nomad.hcl", fmt.Sprintf(projectJob, job.driver, job.config))))
		wants[words[len(words)-1]] = fmt.Sprintf("in %s: added.txt rendered 0 edited %s", job.start, job.data)
	}
	for id, want := range wants {
		state := gang.Succeeded
		output := filepath.Join(c.dir, id)
		if strings.HasPrefix(want, "in alloc") {
			state = gang.Failed
		}
		c.awaitState(gang.ID(id), waitTimeout, state)
		requireSubstrings(t, user.run("gangd", "logs", id), want)
		user.run("gangd", "download", "-partial", id, output)
		var names []string
		must(t, fs.WalkDir(os.DirFS(output), ".", func(name string, _ fs.DirEntry, err error) error {
			names = append(names, name)
			return err
		}))
		if got := strings.Join(names, " "); got != ". "+downloadMarker+" local local/new local/own new result" {
			t.Errorf("%s: the output has %s, want only what the script wrote", want, got)
		}
	}
	c.awaitIdle(waitTimeout)
	c.run("gangd", "model", "remove", "-all", "tenant-image:project-user:"+strings.TrimSuffix(image, ":1"))
}

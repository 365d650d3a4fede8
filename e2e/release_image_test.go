package e2e

import (
	"fmt"
	"io"
	"log"
	"net/http/httptest"
	"strings"

	ociregistry "github.com/google/go-containerregistry/pkg/registry"
)

// releasedImageTemplate is a template that runs in an image, which is its format argument.
const releasedImageTemplate = `job "in-image" {
  type = "batch"
  parameterized {
    payload       = "forbidden"
    meta_required = ["gangd_lane"]
  }
  group "member" {
    restart {
      attempts = 0
      mode     = "fail"
    }
    reschedule {
      attempts  = 0
      unlimited = false
    }
    task "runner" {
      driver = "gang"
      config {
        image    = %q
        protocol = "none"
        command  = "sh"
        args     = ["-ec", <<-EOT
          [ $HOME = $PWD/local ]
          echo $(id -u) $FROM_IMAGE $FROM_TEMPLATE >$GANGD_OUTPUT_DIR/rank-$RANK
          EOT
        ]
      }
      env {
        FROM_TEMPLATE = "template"
      }
    }
  }
}`

// storeReleasedImage has the released agent import a template's image. The returned function runs it on a released
// and a current node, which must give it the same environment.
func (c *testCluster) storeReleasedImage() (runsOnBoth func()) {
	origin := httptest.NewServer(ociregistry.New(ociregistry.Logger(log.New(io.Discard, "", 0))))
	defer origin.Close()
	image := origin.Listener.Addr().String() + "/team/old:1"
	pushImage(c.t, image, imageLayer(c.t, "sh", "id"))
	c.run("gangd", "model", "pull", image)
	c.run("nomad", "job", "run", "-detach", c.writeFile("in-image.nomad.hcl", fmt.Sprintf(releasedImageTemplate, image)))
	return func() {
		id := c.submit(`gang "in-image" {
  template      = "in-image"
  gpus          = 2
  gpus_per_node = 1
  reuse         = "never"
}`)
		reports := c.outputFiles("gangd", id)
		first, second := reports["rank-0"], reports["rank-1"]
		if first != second || !strings.Contains(first, "image template") {
			c.t.Errorf("the ranks report %q and %q, want the same values, from the image and the template", first, second)
		}
	}
}

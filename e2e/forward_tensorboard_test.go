package e2e

import (
	"context"
	"fmt"
	"net/http"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/gangd/gangd/internal/ui/uitest"
)

// tensorBoardProgram logs a loss curve under its attempt's number, and serves it. Without --load_fast=false,
// TensorBoard would start a second server.
const tensorBoardProgram = `
import os, sys
from tensorboard import main, summary
writer = summary.Writer("runs/attempt-" + os.environ["GANGD_ATTEMPT"])
for step in range(100):
    writer.add_scalar("loss", 10 / (step + 10), step)
writer.close()
sys.argv[1:] = ["--logdir=runs", "--host=localhost", "--port=6006", "--load_fast=false"]
main.run_main()
`

// testTensorBoardThroughForward opens a real TensorBoard in a lane with a private network, before and after a restart.
func testTensorBoardThroughForward(t *testing.T, c *testCluster) {
	c.registerSleepingTemplate("board", `run_as          = "tenant"`, "private_network = true",
		`driver = "gang"`, fmt.Sprintf("driver = \"gang\"\nuser = %q", c.unprivilegedUser()), "memory = 256", "memory = 1024")
	owner := c.tenant("plotter")
	id := owner.submitToTemplate("board", "board",
		fmt.Sprintf("gpus = 1\ncommand = %q\nargs = [\"-c\", %q]", providePython(t, "tensorboard"), tensorBoardProgram))
	f := owner.startForward(id, "0:6006")
	url := "http://" + f.awaitAddress()

	show := func(run string) {
		c.eventually(2*waitTimeout, "TensorBoard has loaded "+run, func() string {
			response, err := http.Get(url + "/data/plugin/scalars/scalars?tag=loss&run=" + run)
			if err != nil {
				return err.Error()
			}
			defer response.Body.Close()
			return missingUnless(response.StatusCode == http.StatusOK, "status %s", response.Status)
		})
		ctx, cancel := context.WithTimeout(t.Context(), 3*waitTimeout)
		defer cancel()
		tab, closeBrowser := uitest.Browser(ctx)
		defer closeBrowser()
		must(t, chromedp.Do(tab, chromedp.Navigate(url),
			uitest.Until(fmt.Sprintf(`document.querySelector("scalar-card")?.innerText.includes(%q)`, run)),
			uitest.Shot(*screenshotDir, "tensorboard")))
	}
	show("attempt-1")
	owner.run("gangd", "pause", "-force", id)
	f.await("Waiting")
	owner.run("gangd", "release", id)
	f.await("Reconnected")
	show("attempt-2")

	owner.run("gangd", "cancel", id)
	f.await("has ended")
	must(t, f.cmd.Wait())
}

package e2e

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/ui/uitest"
)

// markup must appear literally wherever a user supplies it.
const markup = "<img src=x><u>text</u>"

// consoleTest holds one browser tab, and the gangs that it displays.
type consoleTest struct {
	*testCluster
	tab        context.Context
	pageErrors *uitest.PageErrors
	// Tenant studio owns all of these gangs except the queued one, which belongs to tenant research.
	succeeded, failed, running, queued gang.ID
}

// testConsole uses the operator console in Chromium, with two nodes and with tokens.
func testConsole(t *testing.T, cluster *testCluster) {
	c := &consoleTest{testCluster: cluster}
	t.Cleanup(func() { c.awaitIdle(waitTimeout) }) // runs after the cleanups that cancel the gangs
	tab, closeBrowser := uitest.Browser(t.Context())
	defer closeBrowser()
	faults, err := uitest.Watch(tab)
	must(t, err)
	c.tab = tab
	c.pageErrors = faults

	c.do("sign-in", uitest.On(uitest.Desktop), c.open(""), uitest.SignIn("wrong"), uitest.Shows("form", "invalid"))
	c.do("signed-in", c.signIn("operator.token"))
	c.followPreemptedRun(t)
	c.submitGangs()
	c.do("overview", c.open(""), uitest.MapDrawn(), uitest.Shows(".legend", "studio 2"))
	c.exploreMap()
	c.filterAndHold()
	c.inspectFinishedGangs()
	c.quarantineGPU()
	c.scheduleMaintenance()
	c.readReports()
	c.followPipeline()
	c.actAsViewer()
	c.actAsTenant()
}

func (c *consoleTest) submitGangs() {
	c.succeeded = c.submitFor("studio", "draft", shape(2, 2), briefParams)
	c.awaitState(c.succeeded, waitTimeout, gang.Succeeded)
	c.failed = c.submitFor("studio", "typo", shape(2, 2), briefParams+fmt.Sprintf("%q = 1", markup))
	c.awaitState(c.failed, waitTimeout, gang.Failed)
	c.running = c.submitFor("studio", "render", shape(2, 2, `estimate = "15m"`, `checkpoint { every = "2s" }`), smallParams+"steps = 1000\nstep_ms = 900")
	c.awaitState(c.running, waitTimeout, gang.Running)
	c.queued = c.submitFor("research", "train", shape(16, 8, `tier = "background"`), longParams)
}

func (c *consoleTest) submitFor(tenant, name, attributes, params string) gang.ID {
	id := c.submit(gangFile(name, fmt.Sprintf("tenant = %q\n%s", tenant, attributes), params))
	c.t.Cleanup(func() { _, _ = c.tryRun("gangd", "cancel", string(id)) }) // the gang may have ended
	return id
}

// do runs steps, checks that no markup became an element, and takes a screenshot if -shots is set.
func (c *consoleTest) do(name string, steps ...uitest.Action) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.tab, 2*waitTimeout)
	defer cancel()
	steps = append(steps, uitest.Absent("u, img[src=x]"), uitest.Shot(*screenshotDir, "console-"+name))
	if err := errors.Join(chromedp.Do(ctx, chromedp.Steps(steps...)), c.pageErrors.Err()); err != nil {
		c.t.Fatalf("%s: %v", name, err)
	}
}

func (c *consoleTest) open(path string) uitest.Action {
	return chromedp.Navigate(c.gangdURL + "/ui/cluster" + path)
}

func (c *consoleTest) openGang(id gang.ID) uitest.Action { return c.open("/gangs/" + string(id)) }

func (c *consoleTest) signIn(tokenFile string) uitest.Action {
	secret, err := os.ReadFile(filepath.Join(c.dir, tokenFile))
	must(c.t, err)
	return chromedp.Steps(uitest.SignIn(strings.TrimSpace(string(secret))), uitest.Shows("#session", "Live"))
}

func tableRow[Key ~string](key Key) string { return fmt.Sprintf("tr[data-key=%q]", key) }

func (c *consoleTest) exploreMap() {
	member := c.awaitState(c.running, waitTimeout, gang.Running).Lanes[0]
	keys := kb.PageUp + strings.Repeat(kb.ArrowRight, member.GPUs[0])
	if member.NodeName == "client-1" {
		keys += kb.ArrowDown
	}
	c.do("map", uitest.Click(".tabs", "State"), uitest.Shows(".legend", "running 2"), uitest.Type("canvas", keys), uitest.Shows(".tooltip", string(c.running)))
	c.do("running", chromedp.KeyEvent(kb.Enter), uitest.Shows("h1", string(c.running)),
		uitest.Shows("[data-key=Timeline]", "running"), uitest.Shows("[data-key=Placement]", member.NodeName), uitest.Shows("[data-key=Checkpoints]", "of 1,000"))
	c.do("back", chromedp.Evaluate[chromedp.Void](`history.back()`), uitest.Shows("[aria-pressed=true]", "State"))
}

func (c *consoleTest) filterAndHold() {
	row := tableRow(c.queued)
	c.do("gangs", chromedp.KeyEvent("gg"), uitest.Shows(row, "needs 16 GPUs"), uitest.Shows(row, "expected to start in"))
	c.do("hold", chromedp.KeyEvent("/"), uitest.Type("input:focus", "train"), uitest.Absent(tableRow(c.running)), uitest.Click(row, "Hold"), uitest.Shows(row, "held"),
		uitest.Until(`location.search === "?search=train" && document.activeElement.value === "train"`))
	if !c.status(c.queued).Held {
		c.t.Error("the gang is not held")
	}
	c.do("queued", chromedp.KeyEvent(kb.Escape+"j"+kb.Enter), uitest.Click(".heading", "Release"), uitest.Shows("h1", "queued"))
	c.do("no-match", c.open("/gangs?tenant=nobody"), uitest.Shows("main", "No gangs match"))
}

func (c *consoleTest) inspectFinishedGangs() {
	c.do("succeeded", c.openGang(c.succeeded), uitest.Shows("[data-key='Finished attempts']", "completed"), uitest.Shows("[data-key=Logs]", "End of the log"),
		uitest.Until(`document.querySelector(".result video")?.videoWidth > 0`))
	dir := c.t.TempDir()
	c.do("download", uitest.DownloadTo(dir), uitest.Click("[data-key=Files]", "Download"))
	want := c.status(c.succeeded).Artifact.SHA256
	c.eventually(waitTimeout, "the result is downloaded", func() string {
		if file, err := os.ReadFile(filepath.Join(dir, string(c.succeeded)+".mp4")); fmt.Sprintf("%x", sha256.Sum256(file)) != want {
			return fmt.Sprintf("%d bytes: %v", len(file), err)
		}
		return ""
	})
	c.do("failed", c.openGang(c.failed), uitest.Shows(".notice", markup), uitest.Shows(".log", markup), uitest.Click("main", "Specification"), uitest.Shows("pre", markup))
}

func (c *consoleTest) quarantineGPU() {
	node := c.nodes()[0]
	row := tableRow(node.GPUs[7].UUID)
	c.do("nodes", uitest.Click("nav", "Nodes"), uitest.Shows("h1", "Nodes"))
	c.do("node", uitest.Click("table", node.Name), uitest.Click(row, "Quarantine"), uitest.Type("dialog input", markup), uitest.Confirm(), uitest.Shows(row, markup))
	if gpu := c.nodes()[0].GPUs[7]; gpu.Healthy || !strings.Contains(gpu.Reason, markup) {
		c.t.Errorf("the quarantined GPU is %+v, want it unhealthy with the entered reason", gpu)
	}
	c.run("gangd", "quarantine", "-start", node.GPUs[6].UUID, "-reason", "fan noise")
	c.do("health", uitest.Shows(tableRow(node.GPUs[6].UUID), "fan noise"), uitest.On(uitest.Night), c.open("?color=health"), uitest.Shows(".legend", "quarantined 2"))
	c.run("gangd", "quarantine", "-end", node.GPUs[6].UUID)
	c.do("phone", uitest.On(uitest.Phone), uitest.Until(`document.documentElement.scrollWidth <= innerWidth`))
	c.do("released", uitest.On(uitest.Desktop), uitest.Click("nav", "Maintenance"), uitest.Click(row, "Release"), uitest.Confirm(), uitest.Absent(row))
}

func (c *consoleTest) scheduleMaintenance() {
	const nodes = "dialog .pair input"
	row := tableRow("firmware")
	c.do("refused", uitest.Click("main", "Schedule maintenance"), uitest.Type("dialog input", "firmware"),
		uitest.Type(nodes, "client-99"+kb.Enter), uitest.Shows("dialog .notice", "client-99"))
	c.do("maintenance", uitest.Type(nodes, "client-1"), uitest.Type(`dialog input[name="tenants"]`, "visitors"), uitest.Confirm(),
		uitest.Shows(row, "client-1"), uitest.Shows(row, "visitors (unknown tenant)"))
	planned, err := c.clientAs("operator.token").Maintenance(c.t.Context())
	if w := planned.Windows; err != nil || len(w) != 1 || !slices.Equal(w[0].NodeNames, []string{"client-1"}) {
		c.t.Errorf("got maintenance windows %+v and error %v, want one window for client-1", w, err)
	}
	c.do("deleted", uitest.Click(row, "Delete"), uitest.Confirm(), uitest.Absent(row))
}

func (c *consoleTest) readReports() {
	c.do("shares", uitest.Click("nav", "Shares"), uitest.Shows("[data-key=Tenants]", "research"), uitest.Shows("[data-key=Tiers]", "background"))
	c.do("models", uitest.Click("nav", "Models"), uitest.Shows("main", "No rollout in progress"))
	c.do("cost", uitest.Click("nav", "Cost"), uitest.Shows("[data-key=Usage]", "studio"), uitest.Shows("main", "No pools"))
}

func (c *consoleTest) followPipeline() {
	file := gangFile("upscale", shape(1, 1, `tenant = "studio"`, `array = "0-2"`, fmt.Sprintf("after = [%q]", c.running)), briefParams)
	accepted, err := c.clientAs("operator.token").SubmitFile(c.t.Context(), []byte(file))
	must(c.t, err)
	c.do("dependant", c.openGang(gang.ID(accepted.Gangs[0].ID)), uitest.Shows("[data-key=Dependencies] a", string(c.running)))
	c.do("array", uitest.Click(".facts", "upscale-"), uitest.Shows(".facts", "3 queued"),
		uitest.Click(".heading", "Cancel"), uitest.Confirm(), uitest.Shows(".facts", "3 cancelled"))
}

func (c *consoleTest) actAsViewer() {
	c.run("gangd", "token", "create", "-role", "viewer", "-out", filepath.Join(c.dir, "console-viewer.token"))
	c.do("viewer", uitest.Click("#session", "Sign out"), c.signIn("console-viewer.token"),
		c.open("/nodes/client-0"), uitest.Shows("h1", "client-0"), uitest.Absent("main button"),
		c.openGang(c.running), uitest.Shows("h1", "running"), uitest.Absent("main button, [data-key=Logs]:not([hidden])"))
}

func (c *consoleTest) actAsTenant() {
	c.user("research")
	private := uitest.Until(`!/studio|render-|client-/.test(document.body.innerText)`)
	c.do("foreign-gang", uitest.Click("#session", "Sign out"), c.signIn("research.token"), uitest.Shows("main", "Not found"))
	c.do("tenant", uitest.Click("nav", "Overview"), uitest.Shows("main", "None of your gangs has GPUs"), private)
	c.do("tenant-cost", uitest.Click("nav", "Cost"), uitest.Shows("[data-key=Usage]", "UTC"), private)
	c.do("cancel", uitest.Click("nav", "Gangs"), uitest.Click(tableRow(c.queued), "Cancel"), private, uitest.Confirm(), uitest.Shows(tableRow(c.queued), "cancelled"))
	c.awaitState(c.queued, waitTimeout, gang.Cancelled)
}

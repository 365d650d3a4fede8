package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// manualRoot is where the reader's files are mounted. Tenants' programs cannot see /tmp or /var/tmp.
const manualRoot = "/mnt"

// fixtureDir holds prelude.sh, and a fixture PAGE.sh for each page that assumes a cluster instead of starting one.
// The fixture runs first, in the page's shell. Its function before_NAME runs before the section with that heading,
// and causes what the section describes, such as a node's failure. Fixtures find the directory at /mnt/fixtures.
const fixtureDir = "testdata/manual"

var fixtureHook = regexp.MustCompile(`(?m)^before_(\w+)\(\)`)

// installGangrun stands in for a page's installation of gangrun. It takes the requirements from the tests' environment.
const installGangrun = `/mnt/requirements/bin/python -m venv --without-pip venv && . venv/bin/activate
echo /mnt/requirements/lib/python*/site-packages >"$(echo venv/lib/python*)/site-packages/requirements.pth"
python3 -m pip install --quiet --no-index "$(echo /mnt/usr/share/gangd/python/gangrun-*.whl)[diffusers,engine]"
`

// TestManual runs the README and the pages for users and operators as written, from installed files. They
// run on a simulated host, so they use the default ports. pageBlock describes the markup.
func TestManual(t *testing.T) {
	waitInQueue(t)
	pages := []string{"../README.md"}
	for _, section := range []string{"start", "guides", "operate"} {
		found, err := filepath.Glob("../docs/" + section + "/*.md")
		must(t, err)
		if len(found) == 0 {
			t.Errorf("docs/%s has no pages", section)
		}
		pages = append(pages, found...)
	}
	r := newManualReader(t)
	for _, page := range pages {
		text, err := os.ReadFile(page)
		must(t, err)
		if !slices.ContainsFunc(pageBlocks(string(text)), pageBlock.isCommand) {
			continue
		}
		name := strings.TrimSuffix(filepath.Base(page), ".md")
		t.Run(name, func(t *testing.T) { r.follow(t, page, name) })
	}
}

// manualReader is a host with gangd installed, uv, and a python3 that has PyTorch.
type manualReader struct {
	*installation
	host *host
}

func newManualReader(t *testing.T) manualReader {
	i := newInstallation(t, 0)
	must(t, os.CopyFS(i.dir+"/fixtures", os.DirFS(fixtureDir)))
	must(t, os.CopyFS(i.dir+"/packages/gangd", os.DirFS(pythonSources+"/gangd")))
	i.run(exec.Command("install", "-t", i.dir+"/tools", filepath.Join(filepath.Dir(providePython(t, "uv")), "uv")))
	h := &host{name: "localhost", number: 1, dir: i.dir, env: []string{
		fmt.Sprintf("PATH=%[1]s/usr/bin:%[1]s/tools:%[1]s/python/bin:%[2]s:/usr/sbin", manualRoot, os.Getenv("PATH")),
		"TMPDIR=" + manualRoot + "/tmp", "LANG=C.UTF-8", "OMP_NUM_THREADS=1",
	}}
	t.Cleanup(h.halt)
	h.powerOn(t)
	i.run(h.nsenter("--pid", "--mount", "--wd", "sh", "-ec", `mkdir -m 1777 tmp; mkdir python requirements
		mount --bind "$0" python; mount --bind "$1" requirements; mount --rbind . `+manualRoot,
		filepath.Dir(filepath.Dir(torchPython(t))), filepath.Dir(filepath.Dir(gangrunPython(t)))))
	return manualReader{i, h}
}

// follow runs a page's blocks in one shell, in a new home directory, and checks the output that the page shows.
func (r manualReader) follow(t *testing.T, page, name string) {
	text, err := os.ReadFile(page)
	must(t, err)
	blocks := pageBlocks(string(text))
	prelude, err := os.ReadFile(fixtureDir + "/prelude.sh")
	must(t, err)
	fixture, err := os.ReadFile(fixtureDir + "/" + name + ".sh")
	if err != nil && !slices.ContainsFunc(blocks, pageBlock.startsCluster) {
		t.Fatalf("%s starts no cluster, and has no fixture: %v", page, err)
	}
	for _, hook := range fixtureHook.FindAllSubmatch(fixture, -1) {
		if !slices.ContainsFunc(blocks, func(b pageBlock) bool { return b.section == string(hook[1]) && b.script() != "" }) {
			t.Errorf("%s has no section with commands for the fixture's before_%s", page, hook[1])
		}
	}
	results := filepath.Join(r.dir, name+".out")
	must(t, os.MkdirAll(results, 0o755))
	must(t, os.MkdirAll(filepath.Join(r.dir, name), 0o755))
	must(t, os.Chown(filepath.Join(r.dir, name), nobodyID, nobodyID))
	script := fmt.Sprintf("%s\nexport HOME=%s/%s; cd\n%s\n", prelude, manualRoot, name, fixture)
	if strings.Contains(string(text)+string(fixture), "gangrun-*.whl") {
		script += installGangrun
	}
	if strings.Contains(string(text), "from openai import") {
		// The SDK's environment may have another Python version than PyTorch's.
		script += fmt.Sprintf("PATH=%s:$PATH\n", filepath.Dir(openAIPython(t)))
	}
	section := ""
	for _, b := range blocks {
		commands := b.script()
		if commands == "" {
			continue
		}
		if b.section != section {
			section = b.section
			script += "enter_section " + section + "\n"
		}
		script += fmt.Sprintf("{\n%s\n} >%s/%s.out/%d 2>&1\n", commands, manualRoot, name, b.line)
	}
	must(t, os.WriteFile(results+"/script", []byte(script), 0o644))
	out, failure := r.host.nsenter("--pid", "--mount", "--uts", "timeout", "5m", "bash", manualRoot+"/"+name+".out/script").CombinedOutput()

	var printed []byte
	for _, b := range blocks {
		if b.info == "text output" {
			if line := missingLine(b.text, string(printed)); line != "" {
				t.Errorf("%s:%d: the output lacks %q", page, b.line, line)
			}
		} else if b.script() != "" {
			printed, err = os.ReadFile(fmt.Sprint(results, "/", b.line))
			if err != nil {
				break // an earlier block failed
			}
			t.Logf("%s:%d:\n%s\n%s", page, b.line, b.script(), printed)
		}
	}
	if failure != nil {
		t.Errorf("%s: the last block above failed, or the fixture after it: %v\n%s", page, failure, out)
	}
}

package vm

import (
	"os"
	"regexp"
	"strings"

	"github.com/gangd/gangd/gangd/client"
)

// readmeFile returns the content of a file that the README shows.
func (m machine) readmeFile(title string) string {
	page, err := os.ReadFile("../../README.md")
	m.must(err)
	match := regexp.MustCompile("(?s)title=\"" + regexp.QuoteMeta(title) + "\"\n(.*?)```").FindSubmatch(page)
	if match == nil {
		m.Fatalf("the README has no file %s", title)
	}
	return string(match[1])
}

// testReadmeJob runs the README's script, and its Nomad job with one member, as a tenant's user.
func testReadmeJob(m machine) {
	m.Log("Linux", m.run("uname -r"))
	m.write("/root/project/train.py", m.readmeFile("project/train.py")+`print("has an assigned user:", os.getuid() >= 2100000000)`)
	out := m.run("cd project; rm -rf results; gangd run -gpus 8 -o results -- python3 train.py; cat results/model.pt")
	m.requireText("the output", out, "training on GPUs 0,1,2,3,4,5,6,7", "has an assigned user: True", "weights")

	m.write("/root/hello.nomad.hcl", strings.Replace(m.readmeFile("hello.nomad.hcl"), "count = 2", "count = 1", 1))
	words := strings.Fields(m.run("gangd submit -detach hello.nomad.hcl"))
	id := words[len(words)-1] // the ID follows any notes
	m.requireUndisturbed(m.awaitState(id, client.Succeeded))
	m.retryUntilSuccess("gangd logs " + id + " | grep 'member 0 on vm'")
}

// linkScript replaces the directories that a starting Nomad client makes world-writable. The sticky bit of alloc
// prevents some of that, until Nomad's first restart removes it.
const linkScript = `cd "$NOMAD_TASK_DIR/.."
echo started
until [ -e /run/make-links ]; do sleep 1; done
for dir in tmp ../alloc/tmp; do rmdir $dir && ln -s /etc/target $dir; done
test -e tmp/file && echo linked
until [ -e /run/finish-links ]; do sleep 1; done
echo kept >"$GANGD_OUTPUT_DIR/result"
exit 3`

// testSymbolicLinks restarts Nomad while a tenant's links point to root's files.
func testSymbolicLinks(m machine) {
	const describe = "stat -c '%n %U %a' /etc/target /etc/target/file"
	m.run("rm -f /run/{make,finish}-links; install -d -m 755 /etc/target; install -m 600 /dev/null /etc/target/file")
	defer m.run("rm -r /etc/target")
	before := m.run(describe)

	id := m.submitScript("links", "jobspec", linkScript, "retry_program = false")
	m.awaitLog(id, "started")
	m.restartNomad()
	m.run("touch /run/make-links")
	m.awaitLog(id, "linked")
	m.restartNomad()
	if after := m.run(describe); after != before {
		m.Errorf("Nomad has changed the links' targets from\n%s\nto\n%s", before, after)
	}

	m.run("touch /run/finish-links")
	m.awaitGang(id, "has ended", func(g client.Gang) bool { return g.State.Terminal() })
	m.retryUntilSuccess("rm -rf partial; gangd download -partial " + id + " partial; grep -r kept partial")
}

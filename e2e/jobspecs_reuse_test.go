package e2e

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// litterScript leaves a secret in every writable directory of the lane, in IPC objects, in the log and in a daemon.
const litterScript = `
for dir in $(find $NOMAD_ALLOC_DIR/.. /tmp /var/tmp /dev/shm /run/gangd-tmp /run/gangd-rank -type d -writable 2>/dev/null); do
	mkdir -p $dir/litter-$$; echo $TOKEN >$dir/litter-$$/secret
done
ipcmk -M 4096 -S 1 -Q; echo $TOKEN; echo $TOKEN >&2
setsid sleep 600 >/dev/null 2>&1 &
`

// surveyScript prints everything that a gang can find in its lane. Nomad's logs are searched but not listed, because
// a reused lane hides them.
const surveyScript = `
roots="$NOMAD_ALLOC_DIR/.. /tmp /var/tmp /dev/shm /run/gangd-tmp /run/gangd-rank"
find $roots -name logs -prune -o -printf '%p %y %m %u\n' 2>/dev/null | sort
grep -rlsa 'hunter[2]' $roots /proc/[0-9]*/environ || true
ipcs; cat /proc/[0-9]*/comm; umask; ls /proc/self/fd; env | cut -d= -f1 | sort
`

func (c *testCluster) requireSucceedsInUsedLanes(id gang.ID) ganginfo.Status {
	c.t.Helper()
	s := c.awaitState(id, waitTimeout, gang.Succeeded)
	if s.Attempt != 1 || s.Times.Dispatched != 0 {
		c.t.Errorf("%s did not reuse a lane: %s", id, gang.Encode(s))
	}
	return s
}

// testReusedLanesAreClean compares what a gang finds in a used lane with what it finds in a new one.
func testReusedLanesAreClean(t *testing.T, c *testCluster) {
	c.run("nomad", "job", "run", "-detach", "-var", "memory_per_gpu=0", "jobspecs/custom/custom.nomad.hcl")
	c.limitNodes(1)
	owner := c.tenant("sweeper")
	submit := func(as *testCluster, script, attributes string) gang.ID {
		file := fmt.Sprintf("gang \"job\" {\ntemplate = \"custom\"\ngpus = 1\ncommand = \"sh\"\nargs = [\"-ec\", %q]\n%s\n}", script, attributes)
		return gang.ID(strings.TrimSpace(as.run("gangd", "submit", "-detach", c.writeFile("job.hcl", file))))
	}
	log := func(id gang.ID) string {
		return strings.ReplaceAll(c.run("gangd", "logs", "-f", string(id)), string(id), "GANG")
	}

	first := submit(owner, surveyScript, "")
	c.awaitState(first, waitTimeout, gang.Succeeded)
	upload := filepath.Base(c.writeFile("upload.txt", "hunter2"))
	dirty := submit(owner, litterScript+"echo littered; until [ -e /tmp/done ]; do sleep 0.1; done",
		fmt.Sprintf("secret_env = { TOKEN = \"hunter2\" }\nenv = { EXEC_MARK = \"litter\" }\nfiles = [%q]", upload))
	c.awaitFirstAttemptLog(dirty, "littered")
	session, err := owner.execCommand(nil, string(dirty), "--", "sh", "-c", litterScript+"trap '' TERM HUP; touch /tmp/done; sleep 600").CombinedOutput()
	if err == nil || !strings.Contains(string(session), "hunter2") {
		t.Errorf("the exec session did not end with its gang: %v: %s", err, session)
	}
	c.requireSucceedsInUsedLanes(dirty)
	c.awaitMarked("litter", 0)
	second := submit(owner, surveyScript, "")
	c.requireSucceedsInUsedLanes(second)
	if got, want := log(second), log(first); got != want || !strings.Contains(want, "/secrets d") {
		t.Errorf("a reused lane shows:\n%s\na new one:\n%s", got, want)
	}

	var ids []string
	named := submit(owner, "echo $NOMAD_ALLOC_ID $NOMAD_ALLOC_DIR $NOMAD_JOB_ID", "")
	for again := range 2 {
		if again > 0 {
			named = gang.ID(strings.TrimSpace(owner.run("gangd", "rerun", "-detach", string(named))))
		}
		c.requireSucceedsInUsedLanes(named)
		ids = append(ids, regexp.MustCompile(`[-0-9a-f]{36}|dispatch-.*`).FindAllString(log(named), -1)...)
	}
	slices.Sort(ids)
	if len(slices.Compact(ids)) != 5 {
		t.Errorf("one allocation and two gangs have the IDs %q, want 5 distinct ones", ids)
	}

	for _, next := range []struct {
		as         *testCluster
		attributes string
	}{{c.tenant("other-sweeper"), ""}, {owner, `memory = "300MiB"`}, {owner, `reuse = "never"`}} {
		c.awaitState(submit(owner, "true", ""), waitTimeout, gang.Succeeded)
		if s := c.awaitState(submit(next.as, "true", next.attributes), waitTimeout, gang.Succeeded); s.Times.Dispatched == 0 || s.Attempt != 1 {
			t.Errorf("a gang of %s with %q did not get a new lane in its first attempt", s.Tenant, next.attributes)
		}
	}
	c.awaitIdle(waitTimeout)
}

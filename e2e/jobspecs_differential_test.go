package e2e

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	nomadapi "github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// comparedJob is a job that runs under plain Nomad and as a gang.
type comparedJob struct {
	name   string
	driver string // raw_exec by default
	// script is HCL template text for /bin/sh. It is used unless config is set.
	script, config string
	// These strings are added to the HCL blocks of the same names.
	job, group, task, resources string
	count, restarts             int
	gpus                        int // per allocation; 1 by default
	// meta is a KEY=VALUE pair with which the job is dispatched.
	meta string
	// outcome is the outcome under Nomad, "succeeded" by default. A "cancelled" job is stopped once it has printed "ready".
	outcome gang.State
	// By default, the results under Nomad and gangd must be equal. If refusal is set, gangd submit must refuse the
	// job with that text. If note is set, the results must differ, and gangd validate must print that text.
	refusal, note string
}

func (j comparedJob) hcl(device string) string {
	config := cmp.Or(j.config, "command = \"/bin/sh\"\nargs = [\"-ec\", <<SCRIPT\n"+j.script+"\nSCRIPT\n]")
	return fmt.Sprintf(`job %q {
  type      = "batch"
  node_pool = "gpu"
  %s
  group "g" {
    count = %d
    restart {
      attempts = %d
      delay    = "100ms"
    }
    reschedule { attempts = 0 }
    %s
    task "t" {
      driver = %q
      %s
      config {
        %s
      }
      resources {
        %s
        %s
      }
    }
  }
}`, j.name, j.job, max(j.count, 1), j.restarts, j.group, cmp.Or(j.driver, "raw_exec"), j.task, config, j.resources, device)
}

// jobResult is what a user can see of a finished job.
type jobResult struct {
	Outcome gang.State
	Output  map[string][]string // lines, keyed by allocation index and stream
	Files   map[string]string   // the mode and content of each file in alloc/data, keyed by path
}

func newJobResult() jobResult {
	return jobResult{Output: make(map[string][]string), Files: make(map[string]string)}
}

func (r jobResult) addLine(index int, stream, text string) {
	key := fmt.Sprint(index, " ", stream)
	r.Output[key] = append(r.Output[key], strings.TrimSuffix(text, "\n"))
}

func (r jobResult) addFiles(t testing.TB, dir string) {
	must(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || name == "." || name == downloadMarker {
			return err
		}
		path := filepath.Join(dir, name)
		info, err := entry.Info()
		must(t, err)
		content, _ := os.Readlink(path)
		if info.Mode().IsRegular() {
			data, err := os.ReadFile(path)
			must(t, err)
			content = string(data)
		}
		r.Files[name] = fmt.Sprint(info.Mode()&(fs.ModeType|0o100), " ", content)
		return nil
	}))
}

// testAgreesWithNomad is the differential test: plain Nomad defines the expected result of every job in the corpus.
// Each gang runs in lanes in which another gang has just left files.
func testAgreesWithNomad(t *testing.T, c *testCluster) {
	c.unprivilegedUser()
	c.run("nomad", "job", "run", "-detach", "-var", `volumes=["data"]`, "jobspecs/jobspec/jobspec.nomad.hcl")
	allowDataVolume(t, c)
	user := c.tenant("compared")
	user.env = append(user.env, "PATH="+c.bin+":"+os.Getenv("PATH"))
	c.awaitWritableStore()
	var all sync.WaitGroup
	var lanes sync.Mutex
	running := make(chan struct{}, 6)
	for _, j := range comparedJobs {
		running <- struct{}{}
		all.Go(func() {
			defer func() { <-running }()
			t.Run(j.name, func(t *testing.T) { user.with(t).compareJob(j, &lanes) })
		})
	}
	all.Wait()
	c.awaitIdle(waitTimeout)
}

func (c *testCluster) compareJob(j comparedJob, lanes *sync.Mutex) {
	want := c.runUnderNomad(j)
	if want.Outcome != cmp.Or(j.outcome, gang.Succeeded) {
		c.t.Fatalf("the job does not work as intended under Nomad: %q", want)
	}
	if j.refusal != "" {
		c.requireRefusal(c.submitArgs(j), j.refusal)
		return
	}
	id := c.runInUsedLanes(j, lanes)
	got := c.resultOf(id)
	switch equal := reflect.DeepEqual(got, want); {
	case equal && j.note != "":
		c.t.Errorf("the results agree, so the job needs no note: %q", got)
	case !equal && (j.note == "" || !strings.Contains(c.run("gangd", c.jobArgs(j, "validate")...), j.note)):
		c.t.Errorf("silent difference (%s)\nNomad: %q\ngangd: %q", c.status(id).Why, want, got)
	}
}

func (c *testCluster) submitArgs(j comparedJob) []string {
	return c.jobArgs(j, "submit", "-detach")
}

// jobArgs completes a command line with a job's file and meta.
func (c *testCluster) jobArgs(j comparedJob, args ...string) []string {
	if j.meta != "" {
		args = append(args, "-meta", j.meta)
	}
	device := fmt.Sprintf(`device "nvidia/gpu" { count = %d }`, max(j.gpus, 1))
	return append(args, c.writeFile(rand.Text()+".nomad.hcl", j.hcl(device)))
}

// submitJob returns the ID that `gangd submit` prints after its notes.
func (c *testCluster) submitJob(j comparedJob) gang.ID {
	words := strings.Fields(c.run("gangd", c.submitArgs(j)...))
	return gang.ID(words[len(words)-1])
}

// runInUsedLanes runs a job to its end, after a job that leaves files behind. It holds the lanes mutex, because
// another job could take or close the lanes.
func (c *testCluster) runInUsedLanes(j comparedJob, lanes *sync.Mutex) gang.ID {
	lanes.Lock()
	defer lanes.Unlock()
	before := j
	before.config = ""
	before.script = "for dir in . $NOMAD_TASK_DIR $NOMAD_SECRETS_DIR $NOMAD_ALLOC_DIR/data /tmp; do echo litter >$dir/litter; done"
	id := c.submitJob(before)
	c.awaitState(id, waitTimeout, gang.Succeeded)
	id = c.submitJob(j)
	if j.outcome == gang.Cancelled {
		c.awaitFirstAttemptLog(id, "ready")
		c.run("gangd", "cancel", string(id))
	}
	s := c.awaitState(id, waitTimeout, gang.Succeeded, gang.Failed, gang.Cancelled)
	sharesNodes := j.count > 2 // placement does not look for idle lanes for such members
	if opened, hasPorts := s.Times.Dispatched != 0, strings.Contains(j.group+j.resources, "port "); s.Attempt == 1 && !sharesNodes && opened != hasPorts {
		c.t.Errorf("the gang opened a lane: %t; it has ports: %t", opened, hasPorts)
	}
	return id
}

func (c *testCluster) runUnderNomad(j comparedJob) jobResult {
	jobs := c.nomad.Jobs()
	id := j.name
	job, err := jobs.ParseHCL(j.hcl(""), false)
	must(c.t, err)
	_, _, err = jobs.Register(job, nil)
	must(c.t, err)
	stop := func(id string, purge bool) {
		_, _, err := jobs.Deregister(id, purge, nil)
		must(c.t, err)
	}
	defer stop(id, true)
	if key, value, dispatched := strings.Cut(j.meta, "="); dispatched {
		child, _, err := jobs.Dispatch(id, map[string]string{key: value}, nil, "", nil)
		must(c.t, err)
		id = child.DispatchedJobID
		defer stop(id, true)
	}
	var allocs []*nomadapi.AllocationListStub
	shared := func(a *nomadapi.AllocationListStub, name string) string {
		return filepath.Join(c.dir, a.NodeName, "data/alloc", a.ID, "alloc", name)
	}
	log := func(a *nomadapi.AllocationListStub, stream string) string {
		text, _ := os.ReadFile(shared(a, "logs/t."+stream+".0")) // missing until the task starts
		return string(text)
	}
	awaitAll := func(what string, pending func(*nomadapi.AllocationListStub) bool) {
		c.eventually(waitTimeout, "Nomad's allocations "+what, func() string {
			allocs, _, err = jobs.Allocations(id, false, nil)
			return missingUnless(len(allocs) == max(j.count, 1) && !slices.ContainsFunc(allocs, pending), "%s (%v)", gang.Encode(allocs), err)
		})
	}
	r := newJobResult()
	r.Outcome = gang.Succeeded
	if j.outcome == gang.Cancelled {
		awaitAll("are ready", func(a *nomadapi.AllocationListStub) bool {
			return a.ClientStatus != "running" || !strings.Contains(log(a, "stdout"), "ready")
		})
		stop(id, false)
		r.Outcome = gang.Cancelled
	}
	awaitAll("end, and their logs are closed", func(a *nomadapi.AllocationListStub) bool {
		return a.ClientStatus != "complete" && a.ClientStatus != "failed" || isOpen(shared(a, "logs"))
	})
	for _, a := range allocs {
		if a.ClientStatus == "failed" {
			r.Outcome = gang.Failed
			if j.outcome != gang.Failed {
				c.t.Logf("%s", gang.Encode(a.TaskStates))
			}
		}
		index, _ := strconv.Atoi(regexp.MustCompile(`(\d+)\]$`).FindStringSubmatch(a.Name)[1])
		for _, stream := range []string{"stdout", "stderr"} {
			for line := range strings.Lines(log(a, stream)) {
				r.addLine(index, stream, line)
			}
		}
		r.addFiles(c.t, shared(a, "data"))
	}
	return r
}

// isOpen reports whether any process has a log file in the directory open. Nomad buffers logs until it closes them.
func isOpen(dir string) bool {
	descriptors, _ := filepath.Glob("/proc/[0-9]*/fd/*")
	return slices.ContainsFunc(descriptors, func(descriptor string) bool {
		target, _ := os.Readlink(descriptor)
		return strings.HasPrefix(target, dir+"/t.")
	})
}

func (c *testCluster) resultOf(id gang.ID) jobResult {
	r := newJobResult()
	s := c.status(id)
	r.Outcome = s.State
	for attempt := 1; attempt <= s.Attempt; attempt++ {
		for text := range strings.Lines(c.run("gangd", "logs", "-f", "-json", "-attempt", fmt.Sprint(attempt), string(id))) {
			var line client.LogLine
			if json.Unmarshal([]byte(text), &line) == nil && line.Kind != "failed" && line.Kind != "killed" && !strings.HasPrefix(line.Text, "gangd: ") {
				r.addLine(line.Rank, line.Kind, line.Text)
			}
		}
	}
	dir := filepath.Join(c.t.TempDir(), "output")
	_, _ = c.tryRun("gangd", "download", string(id), dir) // fails if there is no output; the comparison finds missing files
	must(c.t, os.MkdirAll(dir, 0o755))
	r.addFiles(c.t, dir)
	return r
}

// withSmallChroot extends each client's configuration, since the exec driver would otherwise copy /usr for every task.
func withSmallChroot(t *testing.T, clientConfigs string) string {
	var configs map[string]string
	must(t, json.Unmarshal([]byte(clientConfigs), &configs))
	entries := "\"/etc/passwd\" = \"/etc/passwd\"\n"
	for path, source := range programFiles(t, "sh", "cat", "ls", "mkdir", "rm", "sleep") {
		source, err := filepath.EvalSymlinks(source)
		must(t, err)
		entries += fmt.Sprintf("%q = %q\n", source, path)
	}
	for name := range configs {
		configs[name] += "\nchroot_env {\n" + entries + "}"
	}
	return string(gang.Encode(configs))
}

// awaitWritableStore waits out SeaweedFS's warm-up, during which it delays every write but the first.
func (c *testCluster) awaitWritableStore() {
	bucket := c.bucket()
	defer bucket.Close()
	for range 2 {
		must(c.t, bucket.WriteAll(c.t.Context(), "probe", []byte("x"), nil))
	}
	must(c.t, bucket.Delete(c.t.Context(), "probe"))
}

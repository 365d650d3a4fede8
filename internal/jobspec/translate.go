package jobspec

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/gangd/gangd/internal/gang"
)

// Options holds the values that the command line adds to a job.
type Options struct {
	// Meta holds the values for a parameterized job, as `nomad job dispatch -meta` does.
	Meta map[string]string
	// Incomplete accepts a parameterized job without its required meta.
	Incomplete bool
}

// Gang is a translated job.
type Gang struct {
	// File is a gang file in JSON. It may hold secrets.
	File []byte
	// Notes list the job's settings that gangd handles differently from Nomad.
	Notes []Finding
	// Caveats list the other differences from Nomad, which its program may or may not rely on.
	Caveats []Finding

	origins map[string]string
}

// Origin returns the path in the job from which an attribute of the gang came.
func (g Gang) Origin(attribute string) string { return cmp.Or(g.origins[attribute], "job") }

// HasDefaultTemplate reports whether the job has no meta key that names a template.
func (g Gang) HasDefaultTemplate() bool { return g.Origin("template") == "job" }

// RefusedError lists everything in a job that a gang does not support.
type RefusedError struct{ Findings []Finding }

func (e *RefusedError) Error() string {
	lines := make([]string, len(e.Findings))
	for i, f := range e.Findings {
		lines[i] = f.String()
	}
	return strings.Join(lines, "\n")
}

// translation builds the gang's attributes. Its origins field maps each attribute to the path in the job from which it came.
type translation struct {
	attributes map[string]any
	origins    map[string]string

	members     int
	inContainer bool
	constraints []gang.Constraint
	mounts      []gang.Volume
	ports       map[string]int
	jobspec     gang.Jobspec
	env         environment
}

func (t *translation) set(attribute string, value any, origin string) {
	t.attributes[attribute] = value
	t.origins[attribute] = origin
}

// Translate converts a job from Parse. The error is a *RefusedError unless the JSON is not a job.
func Translate(job []byte, o Options) (Gang, error) {
	var fields map[string]any
	decoder := json.NewDecoder(bytes.NewReader(job))
	decoder.UseNumber()
	if err := decoder.Decode(&fields); err != nil || fields == nil {
		return Gang{}, errors.New("the job is not a JSON object")
	}
	if wrapped, ok := fields["Job"].(map[string]any); ok {
		fields = wrapped
	}
	t := &translation{attributes: make(map[string]any), origins: make(map[string]string), ports: make(map[string]int)}
	found := &findings{source: string(job)}
	t.translateJob(block{findings: found, fields: fields}, o)
	if len(found.refusals) > 0 {
		return Gang{}, &RefusedError{found.refusals}
	}
	return Gang{File: gang.Encode(t.attributes), Notes: found.notes, Caveats: found.caveats, origins: t.origins}, nil
}

func (t *translation) translateJob(job block, o Options) {
	if kind := cmp.Or(job.takeString("Type"), "service"); kind != "batch" {
		job.refuse("Type", `is %q: set type = "batch", or run a long-lived job with Nomad`, kind)
	}
	group, ok := onlyChild(job, "TaskGroups", "keep one, and branch on NOMAD_ALLOC_INDEX if members differ; or submit each as a job")
	if !ok {
		return
	}
	task, ok := onlyChild(group, "Tasks", "keep one, and move the others into its command, or a prestart task's command into the meta key gangd_setup")
	if !ok {
		return
	}
	if task.fields["Driver"] == "gang" {
		task.refuse("Driver", `is "gang": submit this job with `+"`nomad job run`")
		return
	}
	t.members = 1
	if group.fields["Count"] != nil {
		t.members = take[int](group, "Count")
	}
	if t.members < 1 {
		group.refuse("Count", "must be at least 1")
	}
	t.translateIdentity(job, group, task, o)
	t.translatePlacement(job, group, task)
	t.translateRetries(job, group, task)
	t.translateTask(group, task)

	job.drop("AllAtOnce") // a gang always starts all at once
	if job.fields["Priority"] == json.Number("50") {
		job.drop("Priority")
	}
	for _, disk := range group.takeBlocks("EphemeralDisk", "") {
		disk.finish()
	}
	group.finish()
	job.finish()
}

// onlyChild returns the single group of a job, or the single task of a group. If there is not exactly one, it refuses
// the parent with the advice.
func onlyChild(parent block, field, advice string) (block, bool) {
	children := parent.takeBlocks(field, "Name")
	if len(children) != 1 {
		parent.refuse("", "has %d %ss: %s", len(children), hclName(field), advice)
		return block{}, false
	}
	return children[0], true
}

// translateIdentity sets the gang's name, its settings from meta, and the variables that describe the job.
func (t *translation) translateIdentity(job, group, task block, o Options) {
	id, name := job.takeString("ID"), job.takeString("Name")
	id = cmp.Or(id, name)
	name = cmp.Or(name, id)
	t.set("name", gang.NameFromJob(id), "job")
	t.jobspec.Env = map[string]string{
		"NOMAD_JOB_ID": id, "NOMAD_JOB_NAME": name, "NOMAD_GROUP_NAME": group.takeString("Name"), "NOMAD_TASK_NAME": task.takeString("Name"),
	}
	t.set("template", gang.DefaultTemplate, "job")
	t.set("processes", "node", task.pathOf(""))
	t.translateMeta(mergeMeta(job, group, task, o))
}

func (t *translation) translateTask(group, task block) {
	driver := task.takeString("Driver")
	t.inContainer = driver == "docker" || driver == "podman"
	for _, network := range group.takeBlocks("Networks", "") {
		t.translateNetwork(network)
	}
	t.translateResources(task)
	t.translateVolumes(group, task)
	t.readEnv(task)
	t.renderTemplates(task)
	config := block{task.findings, task.pathOf("Config"), map[string]any{}}
	if given := task.takeBlocks("Config", ""); len(given) > 0 {
		config = given[0]
	}
	switch {
	case t.inContainer:
		t.translateContainerConfig(config)
	case driver == "exec" || driver == "raw_exec":
		t.translateExecConfig(config, driver)
	default:
		task.refuse("Driver", "is %q: use docker, podman, exec or raw_exec", driver)
	}
	t.setEnv(task)
	t.translateUser(task)
	t.translateKillSettings(task)
	t.noteRuntime(task, driver)
	t.noteLauncher(group)
	t.omitWorkerEnv()
	if len(t.ports) > 0 {
		t.attributes[gang.OverridePorts] = t.ports
	}
	t.set(gang.FieldJobspec, t.jobspec, cmp.Or(t.origins[gang.FieldJobspec], task.pathOf("")))

	task.drop("Leader") // it is the only task
	task.finish()
}

func (t *translation) translateUser(task block) {
	t.jobspec.User = gang.UnixUser(task.takeString("User"))
	t.origins["user"] = task.pathOf("User")
	switch name, _, _ := strings.Cut(string(t.jobspec.User), ":"); {
	case name == "" || t.inContainer:
	case name == "root" || name == "0":
		task.refuse("User", "not supported: %s", noPrivileges)
	default:
		task.note("User", "an operator must have made %s your tenant's user; otherwise remove it", t.jobspec.User)
	}
}

func mebibytes(n int) string { return fmt.Sprintf("%dMiB", n) }

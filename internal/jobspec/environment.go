package jobspec

import (
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
)

// environment holds the task's variables. Values that only a node knows are left as references for the keeper.
type environment struct {
	values map[string]string
	// rendered holds the variables of templates with env = true.
	rendered map[string]string
	// secretNames lists the variables that go into secret_env.
	secretNames []string
	// usedInSecrets holds the variables that the secret variables refer to.
	usedInSecrets map[string]bool
	// inherits is true if undefined variables may come from the node's environment. It is false while meta is
	// translated, and for a container.
	inherits bool
}

// taskDirectories are the variables that name the directories of a task.
var taskDirectories = map[string]string{"local": "NOMAD_TASK_DIR", "alloc": "NOMAD_ALLOC_DIR", "secrets": "NOMAD_SECRETS_DIR"}

// lookup returns a variable's value, or a reference that the keeper expands.
func (t *translation) lookup(name string) (value string, known bool) {
	value, known = t.env.values[name]
	if known {
		return value, true
	}
	if label, isMeta := strings.CutPrefix(name, "NOMAD_META_"); isMeta {
		name = "NOMAD_META_" + notInVariable.ReplaceAllString(label, "_")
	}
	value, known = t.jobspec.Env[name]
	if known {
		return value, true
	}
	if strings.HasPrefix(name, "NOMAD_") {
		name = notInVariable.ReplaceAllString(name, "_")
	}
	if label, isPort := taskconfig.PortLabel(name); isPort {
		if _, declared := t.ports[label]; !declared {
			return "", false
		}
	}
	t.jobspec.Interpolated = t.jobspec.Interpolated || taskconfig.IsDeviceVariable(name)
	return taskconfig.JobspecReference(name)
}

// literal interpolates a value that is needed before the gang has a node.
func (t *translation) literal(text string, b block, field string) string {
	text = t.interpolate(text, b, field)
	if taskconfig.HasDeferred(text) {
		b.refuse(field, "cannot depend on the node or allocation: remove the variable, or use it in a shell script")
	}
	return text
}

// relativePath interpolates a path. One that starts at a directory of the task becomes relative to the task directory.
func (t *translation) relativePath(text string, b block, field string) string {
	for dir, variable := range taskDirectories {
		if rest, below := strings.CutPrefix(text, "${"+variable+"}"); below {
			text = dir + rest
		}
	}
	return t.literal(text, b, field)
}

// path is like relativePath, for a path that the task uses. A container has the task's directories at its root.
func (t *translation) path(text string, b block, field string) string {
	if rest, isUpload := strings.CutPrefix(text, filesVariable); isUpload {
		return t.uploadPath(t.literal(rest, b, field))
	}
	relative := t.relativePath(text, b, field)
	switch first, _, _ := strings.Cut(relative, "/"); {
	case taskDirectories[first] == "" || !strings.HasPrefix(text, "${"+taskDirectories[first]):
		return relative
	case t.inContainer:
		return "/" + relative
	case first == "alloc":
		return path.Join("..", relative)
	}
	return relative
}

// ignoredVariables are dropped from a job's env, because gangd sets them. They name a node's GPUs and the rendezvous
// address, which a job cannot know.
var ignoredVariables = []string{"NVIDIA_VISIBLE_DEVICES", "CUDA_VISIBLE_DEVICES", "MASTER_ADDR", "MASTER_PORT"}

// readEnv interpolates the env block. A variable that refers to itself means the node's value.
func (t *translation) readEnv(task block) {
	pending := take[map[string]string](task, "Env")
	b := block{findings: task.findings, path: task.pathOf("Env")}
	t.env.values = make(map[string]string)
	t.env.usedInSecrets = make(map[string]bool)
	t.env.inherits = !t.inContainer
	var resolve func(name string)
	resolve = func(name string) {
		text, unresolved := pending[name]
		delete(pending, name)
		if !unresolved {
			return
		}
		same := t.matchesGangdValue(name, text)
		elementIndex := t.jobspec.IndexFromArray && text == "${NOMAD_ALLOC_INDEX}"
		if same && t.attributes["processes"] == "node" && !elementIndex {
			t.jobspec.KeepEnv = append(t.jobspec.KeepEnv, name)
			return
		}
		if same || slices.Contains(ignoredVariables, name) {
			b.note("", "%s is not used: gangd sets it", name)
			return
		}
		for _, match := range envReference.FindAllStringSubmatch(text, -1) {
			resolve(match[1])
			if slices.Contains(t.env.secretNames, name) {
				t.env.usedInSecrets[notInVariable.ReplaceAllString(match[1], "_")] = true
			}
		}
		t.env.values[name] = t.interpolateEnv(text, b, "")
	}
	for _, name := range slices.Sorted(maps.Keys(pending)) {
		resolve(name)
	}
}

func (t *translation) setEnv(task block) {
	plain := maps.Clone(t.env.values)
	secret := make(map[string]string)
	for _, name := range t.env.secretNames {
		secret[name] = t.env.values[name]
		if secret[name] == "" {
			task.refuse("Env", "%s has no value, but the meta key gangd_secret_env lists it", name)
		}
		delete(plain, name)
	}
	for _, variables := range []map[string]string{plain, t.jobspec.Env} {
		for _, name := range slices.Sorted(maps.Keys(variables)) {
			if t.env.usedInSecrets[name] {
				task.refuse("Env", "a secret refers to %s, which is stored in clear: set the secret from a variable block", name)
			}
		}
	}
	if len(plain) > 0 {
		t.set(gang.OverrideEnv, plain, task.pathOf("Env"))
	}
	if len(secret) > 0 {
		t.set(gang.FieldSecretEnv, secret, task.pathOf("Env"))
	}
}

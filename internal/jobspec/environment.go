package jobspec

import (
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
)

// environment holds the task's variables. Values that only a node knows are left as references for the keeper.
type environment struct {
	values map[string]string
	// secret names the variables that go into secret_env.
	secret []string
	// inSecrets are the variables that those refer to.
	inSecrets map[string]bool
}

// reference matches ${NAME} and ${env["NAME"]}, and their escaped forms.
var reference = regexp.MustCompile(`\$?\$\{(?:([\w.-]+)|env\["([^"]+)"\])\}`)

func referenceName(match string) string {
	names := reference.FindStringSubmatch(match)
	return names[1] + names[2]
}

// taskDirectories are the variables that name the directories of a task.
var taskDirectories = map[string]string{"local": "NOMAD_TASK_DIR", "alloc": "NOMAD_ALLOC_DIR", "secrets": "NOMAD_SECRETS_DIR"}

// lookup returns a variable's value, or a reference that the keeper expands.
func (t *translation) lookup(name string) (value string, known bool) {
	if value, known = t.env.values[name]; known {
		return value, true
	}
	if label, isMeta := strings.CutPrefix(name, "NOMAD_META_"); isMeta {
		name = "NOMAD_META_" + notInVariable.ReplaceAllString(label, "_")
	}
	if value, known = t.context.Env[name]; known {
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
	return taskconfig.JobspecReference(name)
}

// interpolate replaces the references in a value as a Nomad client would.
func (t *translation) interpolate(text string, b block, field string) string {
	return reference.ReplaceAllStringFunc(text, func(match string) string {
		if strings.HasPrefix(match, "$$") {
			return match[1:]
		}
		name := referenceName(match)
		value, known := t.lookup(name)
		switch {
		case slices.Contains(t.env.secret, name):
			b.refuse(field, "%s is secret, and this value would show it: let the program read it from the environment", name)
		case !known && strings.Contains(name, "."):
			b.refuse(field, "%s is not available in a gang: use one of %s", match, strings.Join(slices.Sorted(maps.Keys(taskconfig.NodeVariables)), ", "))
		case !known:
			b.refuse(field, "%s is not set: define it in env, or write $%s for a shell to expand", match, name)
		}
		return value
	})
}

// literal interpolates a value that is needed before the gang has a node.
func (t *translation) literal(text string, b block, field string) string {
	text = t.interpolate(text, b, field)
	if taskconfig.HasDeferred(text) {
		b.refuse(field, "must be the same for every member: remove the runtime variable")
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

// setByGangd maps variables to the value that jobs commonly give them, and that gangd's own replaces.
var setByGangd = map[string]string{
	"NVIDIA_VISIBLE_DEVICES": "all",
	"RANK":                   "${NOMAD_ALLOC_INDEX}", "NODE_RANK": "${NOMAD_ALLOC_INDEX}", "GROUP_RANK": "${NOMAD_ALLOC_INDEX}",
}

// readEnv interpolates the env block. Its values may refer to each other, one level deep.
func (t *translation) readEnv(task block) {
	written := take[map[string]string](task, "Env")
	b := block{findings: task.findings, path: task.at("Env")}
	t.env.values, t.env.inSecrets = make(map[string]string), make(map[string]bool)
	var dependent []string
	for _, name := range slices.Sorted(maps.Keys(written)) {
		if slices.Contains(t.env.secret, name) {
			for _, match := range reference.FindAllString(written[name], -1) {
				t.env.inSecrets[notInVariable.ReplaceAllString(referenceName(match), "_")] = true
			}
		}
		refersToEnv := slices.ContainsFunc(reference.FindAllString(written[name], -1), func(match string) bool {
			_, inEnv := written[referenceName(match)]
			return inEnv
		})
		switch {
		case setByGangd[name] != "" && setByGangd[name] == written[name]:
			b.note("", "%s is not used: gangd sets it", name)
		case refersToEnv:
			dependent = append(dependent, name)
		default:
			t.env.values[name] = t.interpolate(written[name], b, "")
		}
	}
	for _, name := range dependent {
		t.env.values[name] = t.interpolate(written[name], b, "")
	}
}

func (t *translation) setEnv(task block) {
	plain, secret := maps.Clone(t.env.values), make(map[string]string)
	for _, name := range t.env.secret {
		if secret[name] = t.env.values[name]; secret[name] == "" {
			task.refuse("Env", "%s has no value, but the meta key gangd_secret_env lists it", name)
		}
		delete(plain, name)
	}
	for _, variables := range []map[string]string{plain, t.context.Env} {
		for _, name := range slices.Sorted(maps.Keys(variables)) {
			if t.env.inSecrets[name] {
				task.refuse("Env", "a secret refers to %s, which is stored in clear: set the secret from a variable block", name)
			}
		}
	}
	if len(plain) > 0 {
		t.set(gang.OverrideEnv, plain, task.at("Env"))
	}
	if len(secret) > 0 {
		t.set(gang.FieldSecretEnv, secret, task.at("Env"))
	}
}

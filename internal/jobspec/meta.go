package jobspec

import (
	"maps"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/gangd/gangd/internal/gang"
)

// metaPrefix starts the meta keys that set a gang's attributes.
const metaPrefix = "gangd_"

type metaKind int

const (
	metaText metaKind = iota + 1
	metaNumber
	metaBool
	metaList // separated by commas
)

// MetaKeys are the attributes that meta can set. BLOCK_NAME is the attribute NAME of a nested block.
var MetaKeys = map[string]metaKind{
	"after": metaList, "after_any": metaList, "array": metaText, "estimate": metaText, "files": metaList,
	"gpu": metaText, "gpu_memory": metaText, "idle_timeout": metaText, "infra_retries": metaNumber, "lost_after": metaText,
	"max_run": metaText, "model": metaText, "preemptible": metaBool, "processes": metaText, "secret_env": metaList,
	"start_timeout": metaText, "step_timeout": metaText, "template": metaText, "tenant": metaText, "tier": metaText,

	"checkpoint": metaBool, "checkpoint_cost": metaText, "checkpoint_every": metaText, "checkpoint_keep": metaText,
	"checkpoint_layout": metaText, "checkpoint_restore": metaText, "checkpoint_resume_from": metaText, "checkpoint_retain": metaText,
	"checkpoint_settle": metaText, "checkpoint_signal": metaText, "checkpoint_stall_timeout": metaText, "checkpoint_stop_signal": metaText,

	"topology_prefer": metaText, "topology_require": metaText, "topology_segment": metaNumber,
}

// metaValue is a value and the block that set it.
type metaValue struct {
	text string
	in   block
}

// mergeMeta lets the task override the group, and that the job. Dispatched values belong to the job.
func mergeMeta(job, group, task block, o Options) map[string]metaValue {
	merged := make(map[string]metaValue)
	add := func(b block, values map[string]string) {
		for key, text := range values {
			merged[key] = metaValue{text, block{findings: b.findings, path: b.at("Meta")}}
		}
	}
	add(job, dispatchMeta(job, o))
	add(group, take[map[string]string](group, "Meta"))
	add(task, take[map[string]string](task, "Meta"))
	for key, text := range o.Meta {
		if strings.HasPrefix(key, metaPrefix) { // the command line has the last word on these
			add(job, map[string]string{key: text})
		}
	}
	return merged
}

// dispatchMeta returns the job's meta under the rules of a parameterized block. Keys for gangd are allowed in any job.
func dispatchMeta(job block, o Options) map[string]string {
	values := make(map[string]string)
	maps.Copy(values, take[map[string]string](job, "Meta"))
	maps.Copy(values, o.Meta)
	var allowed []string
	for _, p := range job.children("ParameterizedJob", "") {
		if p.text("Payload") == "required" {
			p.refuse("Payload", "not supported: %s", Alternatives["dispatch_payload"])
		}
		required := p.texts("MetaRequired")
		allowed = append(p.texts("MetaOptional"), required...)
		for _, key := range allowed {
			if _, set := values[key]; !set {
				values[key] = ""
			}
		}
		for _, key := range required {
			if _, given := o.Meta[key]; !given && o.Incomplete {
				values[key] = key
				p.note("MetaRequired", "submit it with -meta %s=VALUE", key)
			} else if !given {
				p.refuse("MetaRequired", "%s has no value: add -meta %[1]s=VALUE", key)
			}
		}
		p.finish()
	}
	for _, key := range slices.Sorted(maps.Keys(o.Meta)) {
		if !slices.Contains(allowed, key) && !strings.HasPrefix(key, metaPrefix) {
			job.refuse("ParameterizedJob", "does not allow -meta %s: list it in meta_optional", key)
		}
	}
	return values
}

var notInVariable = regexp.MustCompile(`\W`)

func (t *translation) meta(values map[string]metaValue) {
	for _, key := range slices.Sorted(maps.Keys(values)) { // "checkpoint" precedes its attributes
		v := values[key]
		if attribute, own := strings.CutPrefix(key, metaPrefix); own {
			t.metaAttribute(attribute, v)
		}
		name, text := notInVariable.ReplaceAllString(key, "_"), t.interpolate(v.text, v.in, key)
		t.context.Env["NOMAD_META_"+strings.ToUpper(name)], t.context.Env["NOMAD_META_"+name] = text, text
	}
	if t.attributes["checkpoint"] == false {
		delete(t.attributes, "checkpoint")
	}
}

func (t *translation) metaAttribute(attribute string, v metaValue) {
	key := metaPrefix + attribute
	var value any
	var err error
	switch MetaKeys[attribute] {
	case metaText:
		value = v.text
	case metaNumber:
		if value, err = strconv.Atoi(v.text); err != nil {
			v.in.refuse(key, "%q is not a whole number", v.text)
		}
	case metaBool:
		if value, err = strconv.ParseBool(v.text); err != nil {
			v.in.refuse(key, `%q is neither "true" nor "false"`, v.text)
		}
	case metaList:
		value = strings.FieldsFunc(v.text, func(r rune) bool { return r == ',' || r == ' ' })
	default:
		v.in.refuse(key, "unknown key: after %s, use one of %s", metaPrefix, strings.Join(slices.Sorted(maps.Keys(MetaKeys)), ", "))
		return
	}
	switch nested, name, _ := strings.Cut(attribute, "_"); {
	case attribute == gang.FieldSecretEnv:
		t.env.secret, t.origins[attribute] = value.([]string), v.in.at(key)
	case attribute == gang.OverrideFiles:
		t.set(attribute, uploadNames(value.([]string)), v.in.at(key))
	case attribute == "checkpoint" && value == true:
		t.set(attribute, map[string]any{}, v.in.at(key))
	case name != "" && (nested == "checkpoint" || nested == "topology"):
		if t.attributes[nested] == nil {
			t.set(nested, map[string]any{}, v.in.at(key))
		}
		if attributes, enabled := t.attributes[nested].(map[string]any); enabled {
			attributes[name], t.origins[name] = value, v.in.at(key)
		} else {
			v.in.note(key, "not used: gangd_checkpoint is false")
		}
	default:
		t.set(attribute, value, v.in.at(key))
	}
}

// uploadNames keeps the paths below the job's directory. Other files get their base name.
func uploadNames(paths []string) map[string]string {
	names := make(map[string]string)
	for _, local := range paths {
		name := path.Clean(local)
		if _, taken := names[path.Base(name)]; !gang.InTaskDirectory(name) && !taken {
			name = path.Base(name)
		}
		names[name] = local
	}
	return names
}

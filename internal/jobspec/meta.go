package jobspec

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/attrs"
	"github.com/gangd/gangd/internal/spelling"
)

// metaPrefix starts the meta keys that set a gang's attributes.
const metaPrefix = "gangd_"

// metaKey is the attribute that a meta key names, and the nested block that has it, if any.
type metaKey struct {
	attrs.Attribute
	parent string
}

// metaKeys maps the part of a meta key after metaPrefix to its attribute. A key of the form BLOCK_NAME is the
// attribute NAME of a nested block.
var metaKeys = func() map[string]metaKey {
	keys := make(map[string]metaKey)
	for name, a := range attrs.ByName() {
		switch {
		case name == gang.FieldSecretEnv:
			a.Form = attrs.List // the value lists names in env, because meta is not secret
		case a.Block != nil:
			a.Form = attrs.Bool // the value enables or disables the block
			for _, inner := range a.Block() {
				keys[name+"_"+inner.Name] = metaKey{inner, name}
			}
		}
		keys[name] = metaKey{Attribute: a}
	}
	return keys
}()

// MetaKeys lists the names that can follow gangd_ in a meta key.
func MetaKeys() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(metaKeys)), func(name string) bool { return metaKeys[name].NoMeta != "" })
}

// metaValue is a value and the block that set it.
type metaValue struct {
	text  string
	block block
}

// mergeMeta merges the meta blocks. The task's values override the group's, which override the job's. Dispatched
// values count as the job's.
func mergeMeta(job, group, task block, o Options) map[string]metaValue {
	merged := make(map[string]metaValue)
	add := func(b block, values map[string]string) {
		for key, text := range values {
			merged[key] = metaValue{text, block{findings: b.findings, path: b.pathOf("Meta")}}
		}
	}
	add(job, dispatchMeta(job, o))
	add(group, take[map[string]string](group, "Meta"))
	add(task, take[map[string]string](task, "Meta"))
	for key, text := range o.Meta {
		if strings.HasPrefix(key, metaPrefix) { // the command line overrides these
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
	for _, p := range job.takeBlocks("ParameterizedJob", "") {
		if p.takeString("Payload") == "required" {
			p.refuse("Payload", "not supported: %s", Alternatives["dispatch_payload"])
		}
		usesID := p.mentions("NOMAD_JOB_ID") || p.mentions("NOMAD_JOB_PARENT_ID")
		p.noteIf(usesID, "", "NOMAD_JOB_ID is the same for every submission, and NOMAD_JOB_PARENT_ID is not set: GANGD_GANG_ID is unique")
		required := p.takeStrings("MetaRequired")
		allowed = append(p.takeStrings("MetaOptional"), required...)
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
			job.refuse("ParameterizedJob", "does not allow -meta %s: %s", key, cmp.Or(suggestMeta(key, allowed), "list it in meta_optional"))
		}
	}
	return values
}

// suggestMeta suggests the job's or gangd's key that differs from key only by the prefix or two edits. It returns "" if
// there is none.
func suggestMeta(key string, allowed []string) string {
	key = strings.ToLower(key)
	keys := slices.Clone(allowed)
	for _, name := range MetaKeys() {
		keys = append(keys, metaPrefix+name)
	}
	if slices.Contains(keys, metaPrefix+key) {
		return "did you mean " + metaPrefix + key + "?"
	}
	if closest := spelling.Closest(key, keys); closest != "" {
		return "did you mean " + closest + "?"
	}
	return ""
}

var notInVariable = regexp.MustCompile(`\W`)

func (t *translation) translateMeta(values map[string]metaValue) {
	for _, key := range slices.Sorted(maps.Keys(values)) { // sorted, so that a block such as "checkpoint" precedes its attributes
		v := values[key]
		if attribute, isGangdKey := strings.CutPrefix(key, metaPrefix); isGangdKey {
			t.translateMetaAttribute(attribute, v)
		}
		name := notInVariable.ReplaceAllString(key, "_")
		text := t.interpolateEnv(v.text, v.block, key)
		if strings.Contains(key, ".") {
			v.block.note("", "the variable of %s is NOMAD_META_%s, without dots", key, name)
		}
		t.jobspec.Env["NOMAD_META_"+strings.ToUpper(name)] = text
		t.jobspec.Env["NOMAD_META_"+name] = text
	}
	maps.DeleteFunc(t.attributes, func(name string, value any) bool { return metaKeys[name].Block != nil && value == false })
}

func (t *translation) translateMetaAttribute(attribute string, v metaValue) {
	key := metaPrefix + attribute
	a, known := metaKeys[attribute]
	switch value, err := a.Form.Parse(v.text); {
	case !known:
		v.block.refuse(key, "unknown key: %s", cmp.Or(suggestMeta(key, nil), "after "+metaPrefix+", use one of "+strings.Join(MetaKeys(), ", ")))
	case a.NoMeta != "":
		v.block.refuse(key, "not supported, because %s", a.NoMeta)
	case err != nil:
		v.block.refuse(key, "%v", err)
	case value == nil:
	case attribute == gang.FieldSecretEnv:
		t.env.secretNames = value.([]string)
		t.origins[attribute] = v.block.pathOf(key)
	case attribute == gang.OverrideFiles:
		t.set(attribute, uploadNames(value.([]string)), v.block.pathOf(key))
	case attribute == gang.FieldProject && attrs.UploadID.MatchString(v.text):
		t.set(attribute, []string{v.text}, v.block.pathOf(key)) // a request always has a list of IDs
	case a.Block != nil && value == true:
		t.set(attribute, map[string]any{}, v.block.pathOf(key))
	case a.parent != "":
		if t.attributes[a.parent] == nil {
			t.set(a.parent, map[string]any{}, v.block.pathOf(key))
		}
		if attributes, enabled := t.attributes[a.parent].(map[string]any); enabled {
			attributes[a.Name] = value
			t.origins[a.Name] = v.block.pathOf(key)
			t.origins[a.parent+"."+a.Name] = v.block.pathOf(key)
		} else {
			v.block.note(key, "not used: %s is false", metaPrefix+a.parent)
		}
	default:
		t.set(attribute, value, v.block.pathOf(key))
	}
}

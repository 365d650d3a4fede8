package config

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/config/configtest"
	"github.com/gangd/gangd/internal/jobspec"
)

func TestReference_PagesAreCurrent(t *testing.T) {
	// An attribute that several blocks share is described where it first occurs.
	w := referenceWriter{t: t, described: make(map[string]schemaBlock)}
	for _, page := range []configtest.Page{
		{Name: gangFormat.page, Parts: map[string]string{
			"blocks":    w.blocks(gangFormat),
			"functions": configtest.Wrap(configtest.Names(slices.Sorted(maps.Keys(functions("")))) + "."),
			"metaKeys":  configtest.Wrap(configtest.Names(jobspec.MetaKeys()) + "."),
			"refused":   jobSettings(t, jobspec.Alternatives),
			"ignored":   jobSettings(t, jobspec.Substitutes),
		}},
		{Name: agentFormat.page, Parts: map[string]string{"blocks": w.blocks(agentFormat)}},
		{Name: scenarioFormat.page, Parts: map[string]string{"blocks": w.blocks(scenarioFormat)}},
	} {
		page.Package = "internal/config"
		page.Check(t, *update)
	}
}

// jobSettings lists a table of the job translator, with one entry for all settings that have the same text.
func jobSettings(t *testing.T, table map[string]string) string {
	var entries []configtest.Entry
	for _, name := range slices.Sorted(maps.Keys(table)) {
		doc := table[name] + "."
		if i := slices.IndexFunc(entries, func(e configtest.Entry) bool { return e.Doc == doc }); i >= 0 {
			entries[i].Name += "`, `" + name
		} else {
			entries = append(entries, configtest.Entry{Name: name, Doc: doc})
		}
	}
	return configtest.List(t, entries)
}

type referenceWriter struct {
	t *testing.T
	// described maps each description to the block in whose section it appears.
	described map[string]schemaBlock
}

func (w referenceWriter) blocks(f fileFormat) string {
	var paragraphs []string
	for _, b := range f.schema(w.t) {
		if b.path != "" || len(b.attributes) > 0 {
			paragraphs = append(paragraphs, w.section(b)...)
		}
	}
	return strings.Join(slices.DeleteFunc(paragraphs, func(p string) bool { return p == "" }), "\n\n")
}

func (w referenceWriter) section(b schemaBlock) []string {
	heading := "## Top-level attributes"
	intro := ""
	if b.path != "" {
		heading = fmt.Sprintf("##%s `%s`", strings.Repeat("#", min(strings.Count(b.path, "."), 2)), b.path)
		intro = w.intro(b)
	}
	reload, uniform := w.reload(b)
	var entries []configtest.Entry
	shared := make(map[string][]string)
	for _, a := range b.sortedAttributes() {
		facts := []string{valueType(w.t, a), defaultOf(a)}
		key := fmt.Sprint(a.name, facts, a.doc)
		if first, repeated := w.described[key]; repeated && (uniform != "" || reload == nil) {
			link := first.linkFrom(b)
			shared[link] = append(shared[link], a.name)
			continue
		}
		w.described[key] = b
		if uniform == "" {
			facts = append(facts, reload[a.name])
		}
		entries = append(entries, configtest.Entry{Name: a.name, Facts: facts, Doc: a.doc})
	}
	paragraphs := []string{heading, configtest.Wrap(intro + " " + reloadSentences[uniform]), configtest.List(w.t, entries)}
	for _, link := range slices.Sorted(maps.Keys(shared)) {
		paragraphs = append(paragraphs, configtest.Wrap(fmt.Sprintf("These attributes are the same as in %s: %s.", link, configtest.Names(shared[link]))))
	}
	return paragraphs
}

func (w referenceWriter) intro(b schemaBlock) string {
	if b.doc == "" {
		w.t.Errorf("block %s needs a doc", b.path)
	}
	text := b.doc
	if _, repeated := w.described[b.doc]; repeated {
		text = ""
	}
	w.described[b.doc] = b
	switch {
	case b.label != "":
		text += fmt.Sprintf(" The block has a label, as in `%s %q`, and can be repeated.", b.kind, strings.ToUpper(b.label))
	case b.many:
		text += " The block can be repeated."
	}
	return text
}

func defaultOf(a attribute) string {
	switch {
	case a.required:
		return "required"
	case literalDefault(a) != nil:
		return "default `" + a.def + "`"
	case a.def != "":
		return "default: " + a.def
	}
	return ""
}

var (
	reloadFacts     = map[onChange]string{reloadable: "reloadable", needsRestart: "needs a restart", rejectsReload: "a change rejects the reload"}
	reloadSentences = map[string]string{
		reloadFacts[reloadable]:   "All its attributes are reloadable.",
		reloadFacts[needsRestart]: "Changing an attribute needs a restart.",
	}
)

// reload describes what a reload does with each attribute of an agent's block. It also returns the common behavior,
// if all attributes agree.
func (w referenceWriter) reload(b schemaBlock) (each map[string]string, all string) {
	if b.page != agentFormat.page {
		return nil, ""
	}
	each = make(map[string]string)
	for _, a := range b.attributes {
		path := strings.Replace(joinPath(b.path, a.name), "tenant_defaults", "policy", 1) + "."
		i := slices.IndexFunc(agentSettings, func(s agentSetting) bool { return strings.HasPrefix(path, s.name+".") })
		if i < 0 {
			w.t.Fatalf("agentSettings does not cover %s", joinPath(b.path, a.name))
		}
		each[a.name] = reloadFacts[agentSettings[i].onChange]
	}
	if distinct := slices.Compact(slices.Sorted(maps.Values(each))); len(distinct) == 1 && reloadSentences[distinct[0]] != "" {
		all = distinct[0]
	}
	return each, all
}

// sortedAttributes returns the block's attributes, with the required ones first.
func (b schemaBlock) sortedAttributes() []attribute {
	optional := map[bool]int{false: 1}
	return slices.SortedFunc(slices.Values(b.attributes), func(x, y attribute) int {
		return cmp.Or(optional[x.required]-optional[y.required], cmp.Compare(x.name, y.name))
	})
}

func (b schemaBlock) linkFrom(other schemaBlock) string {
	anchor := "#" + strings.ReplaceAll(b.path, ".", "")
	if b.page == other.page {
		return fmt.Sprintf("[`%s`](%s)", b.path, anchor)
	}
	owner := map[string]string{gangFormat.page: "a gang file's", agentFormat.page: "an agent's"}[b.page]
	return fmt.Sprintf("%s [`%s`](%s%s)", owner, b.path, b.page, anchor)
}

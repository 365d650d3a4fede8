package jobspecs

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"
)

var printedJob = regexp.MustCompile("(?ms)^```hcl[^\n]*\n(job \".*?)^```")

// shippedJobs returns the text of the jobs in this directory and in the manual, keyed by the path of their file.
func shippedJobs(t *testing.T) map[string][]string {
	jobs := make(map[string][]string)
	for _, pattern := range []string{"*/*.nomad.hcl", "../docs/*/*.md"} {
		paths, err := filepath.Glob(pattern)
		if len(paths) == 0 {
			t.Fatalf("nothing matches %s: %v", pattern, err)
		}
		for _, path := range paths {
			text, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			if filepath.Ext(path) == ".hcl" {
				jobs[path] = []string{string(text)}
			}
			for _, match := range printedJob.FindAllSubmatch(text, -1) {
				jobs[path] = append(jobs[path], string(match[1]))
			}
		}
	}
	return jobs
}

// blocksAt returns the blocks at a path of block types.
func blocksAt(body *hclsyntax.Body, kind string, rest ...string) []*hclsyntax.Block {
	var found []*hclsyntax.Block
	for _, block := range body.Blocks {
		switch {
		case block.Type != kind:
		case len(rest) == 0:
			found = append(found, block)
		default:
			found = append(found, blocksAt(block.Body, rest[0], rest[1:]...)...)
		}
	}
	return found
}

// defaultText evaluates an attribute with the defaults of the file's variables. It is empty if the attribute is unset.
func defaultText(t *testing.T, file *hclsyntax.Body, block *hclsyntax.Block, name string) string {
	attribute := block.Body.Attributes[name]
	if attribute == nil {
		return ""
	}
	defaults := make(map[string]cty.Value)
	for _, variable := range blocksAt(file, "variable") {
		if value := variable.Body.Attributes["default"]; value != nil {
			defaults[variable.Labels[0]], _ = value.Expr.Value(nil) // an invalid default causes a failure below, if it is used
		}
	}
	value, diags := attribute.Expr.Value(&hcl.EvalContext{Variables: map[string]cty.Value{"var": cty.ObjectVal(defaults)}})
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	return value.AsString()
}

// Tenants' example jobs are exempt, because gangd runs them as their tenant's user.
func TestShippedTemplatesAndServices_DoNotRunAsRoot(t *testing.T) {
	checked := make(map[string]bool)
	for path, jobs := range shippedJobs(t) {
		for _, text := range jobs {
			parsed, diags := hclsyntax.ParseConfig([]byte(text), path, hcl.InitialPos)
			if diags.HasErrors() {
				t.Fatal(diags)
			}
			file := parsed.Body.(*hclsyntax.Body)
			isTemplate := len(blocksAt(file, "job", "parameterized")) > 0
			isService := len(blocksAt(file, "job", "group", "service")) > 0
			if !isTemplate && !isService {
				continue
			}
			for _, task := range blocksAt(file, "job", "group", "task") {
				checked[path] = true
				user := defaultText(t, file, task, "user")
				runAs := defaultText(t, file, blocksAt(task.Body, "config")[0], "run_as")
				if runAs == "" && (user == "" || user == "root" || user == "0") {
					t.Errorf("%s: task %s runs as root", path, task.Labels[0])
				}
			}
		}
	}
	for _, path := range []string{"ddim/ddim.nomad.hcl", "moderation/moderation.nomad.hcl", "../docs/operate/templates.md"} {
		if !checked[path] {
			t.Errorf("%s was not checked", path)
		}
	}
}

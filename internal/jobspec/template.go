package jobspec

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
	"text/template"
	"text/template/parse"

	"github.com/hashicorp/go-envparse"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
)

// renderTemplates renders the task's template blocks during the translation, so that no tenant's template runs on a
// node. Variables whose values only the node knows are left for the keeper to insert.
func (t *translation) renderTemplates(task block) {
	t.env.rendered = make(map[string]string)
	defer maps.Copy(t.env.values, t.env.rendered) // as in Nomad, templates see the values of the env block
	for _, b := range task.takeBlocks("Templates", "DestPath") {
		if b.takeString("SourcePath") != "" {
			b.refuse("SourcePath", `not supported: replace it with data = file("PATH")`)
		}
		file := gang.JobspecFile{Destination: path.Clean(strings.TrimPrefix(t.relativePath(b.takeString("DestPath"), b, "DestPath"), "/"))}
		if strings.HasPrefix(strings.TrimPrefix(file.Destination, "../"), "alloc/") {
			b.refuse("DestPath", "a gang has only one task, so write the file to local/")
		}
		mode, err := strconv.ParseUint(cmp.Or(b.takeString("Perms"), "644"), 8, 9)
		file.Mode = uint32(mode)
		if err != nil {
			b.refuse("Perms", `must be octal permissions, such as "755"`)
		}
		file.Data, err = t.render(b)
		if errors.Is(err, errTemplateTooLarge) {
			b.refuse("EmbeddedTmpl", "%v", err)
		} else if err != nil {
			b.refuse("EmbeddedTmpl", "%v; a gang's template can read only the environment, with env and envOrDefault", strings.TrimPrefix(err.Error(), "template: "))
		}
		hasSecret := false
		if take[bool](b, "Envvars") {
			hasSecret = t.addEnv(file.Data, b)
		}
		if !hasSecret {
			t.jobspec.Files = append(t.jobspec.Files, file)
		}
		t.origins[gang.FieldJobspec] = task.pathOf("Templates")
		b.drop("ChangeMode", "ChangeScript", "ChangeSignal", "Splay", "Wait", "Once", "VaultGrace", "ErrMissingKey") // the rendered file never changes
		b.finish()
	}
}

// addEnv adds the variables of a template with env = true, and reports whether one of them is secret.
func (t *translation) addEnv(data string, b block) (secret bool) {
	variables, err := envparse.Parse(strings.NewReader(data))
	if err != nil {
		b.refuse("EmbeddedTmpl", "must be NAME=VALUE lines: %v", err)
	}
	maps.Copy(t.env.rendered, variables)
	t.protectLiterals(data)
	secret = slices.ContainsFunc(t.env.secretNames, func(name string) bool { return variables[name] != "" })
	if secret {
		b.note("DestPath", "not written, because it has a secret: read the environment instead")
	}
	return secret
}

// insertFunction is the template function that replaces a call of env whose value goes to the output unchanged.
// Unlike env, it can leave a reference for the keeper to expand.
const insertFunction = "insertEnv"

func (t *translation) render(b block) (string, error) {
	tmpl, err := template.New("data").Delims(b.takeString("LeftDelim"), b.takeString("RightDelim")).Funcs(template.FuncMap{
		insertFunction: func(name string) (string, error) { return t.insertedVariable(name, b) },
		"env":          func(name string) (string, error) { return t.staticVariable(name, "", b) },
		"envOrDefault": func(name, fallback string) (string, error) { return t.staticVariable(name, fallback, b) },
		"toLower":      strings.ToLower, "toUpper": strings.ToUpper, "trimSpace": strings.TrimSpace,
	}).Parse(b.takeString("EmbeddedTmpl"))
	if err != nil {
		return "", err
	}
	markInsertions(tmpl.Root)
	var out limitedBuilder
	err = tmpl.Execute(&out, nil)
	return out.String(), err
}

// markInsertions replaces each plain {{ env "NAME" }} in a parsed template with a call of insertFunction.
func markInsertions(list *parse.ListNode) {
	if list == nil {
		return
	}
	for _, node := range list.Nodes {
		var branch parse.BranchNode
		switch n := node.(type) {
		case *parse.IfNode:
			branch = n.BranchNode
		case *parse.RangeNode:
			branch = n.BranchNode
		case *parse.WithNode:
			branch = n.BranchNode
		case *parse.ActionNode:
			function, named := n.Pipe.Cmds[0].Args[0].(*parse.IdentifierNode)
			if named && function.Ident == "env" && len(n.Pipe.Cmds) == 1 && len(n.Pipe.Decl) == 0 {
				function.Ident = insertFunction
			}
		}
		markInsertions(branch.List)
		markInsertions(branch.ElseList)
	}
}

// templateVariable looks up a variable for a template. It fails for a secret, and for an unknown variable that a
// Nomad client might have set.
func (t *translation) templateVariable(name string, b block) (value string, known bool, err error) {
	value, known = t.lookup(name)
	switch {
	case slices.Contains(t.env.secretNames, name):
		err = fmt.Errorf("%s is secret, and the file would show it", name)
	case !known && t.env.rendered[name] != "":
		b.note("EmbeddedTmpl", "%s comes from an earlier template, whose variables Nomad would not show here", name)
		return t.env.rendered[name], true, nil
	case !known && (strings.Contains(name, ".") || gang.IsReservedEnv(name) && !strings.HasPrefix(name, "NOMAD_META_")):
		err = fmt.Errorf("%s is not available in a gang", name)
	}
	return value, known, err
}

func (t *translation) insertedVariable(name string, b block) (string, error) {
	value, known, err := t.templateVariable(name, b)
	if !known && t.mayInherit(name) {
		value = t.inherit(name, true)
	}
	return value, err
}

// staticVariable returns the value of a variable that the template uses in a computation. It fails if only the node
// knows the value.
func (t *translation) staticVariable(name, fallback string, b block) (string, error) {
	value, known, err := t.templateVariable(name, b)
	switch inherited := !known && t.mayInherit(name); {
	case taskconfig.HasDeferred(value) || inherited && fallback == "" && slices.Contains(alwaysInherited, name):
		return "", fmt.Errorf("%s differs between members, so it can only be inserted, as {{ env %[1]q }}", name)
	case known:
		return value, err
	case inherited:
		b.note("EmbeddedTmpl", "%s counts as unset: only a plain {{ env %[1]q }} reads the node's environment", name)
	}
	return fallback, err
}

var errTemplateTooLarge = fmt.Errorf("the output exceeds %d bytes: %s", gang.MaxJobspecBytes, useFiles)

// limitedBuilder is a strings.Builder with a size limit, so that a template's loop cannot exhaust memory.
type limitedBuilder struct{ strings.Builder }

func (b *limitedBuilder) Write(p []byte) (int, error) {
	if b.Len()+len(p) > gang.MaxJobspecBytes {
		return 0, errTemplateTooLarge
	}
	return b.Builder.Write(p)
}

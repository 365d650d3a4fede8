package config

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"
	ctyjson "github.com/zclconf/go-cty/cty/json"
)

var declarationSchema = &hcl.BodySchema{Blocks: []hcl.BlockHeaderSchema{
	{Type: "variable", LabelNames: []string{"name"}}, {Type: "variables"}, {Type: "locals"},
}}

func isDeclaration(blockType string) bool {
	return slices.ContainsFunc(declarationSchema.Blocks, func(h hcl.BlockHeaderSchema) bool { return h.Type == blockType })
}

// IsGangFile reports whether src is a gang file rather than an agent's configuration, even if it has syntax errors.
func IsGangFile(src []byte) bool {
	file, _ := parseExpressions("", src)
	body, ok := file.Body.(*hclsyntax.Body)
	return IsJSON(src) || ok && slices.ContainsFunc(body.Blocks, func(b *hclsyntax.Block) bool { return b.Type == "gang" || isDeclaration(b.Type) })
}

// ExpandVariables evaluates the variables, locals and functions of a gang file. The result has
// only literal values, and the same line numbers. Evaluation reads local files and can take
// minutes, so an agent must never apply it to a request.
func ExpandVariables(filename string, src []byte, in VariableInputs) ([]byte, error) {
	if IsJSON(src) {
		if len(in.Files)+len(in.Assignments) > 0 {
			return nil, fileError("Variables require HCL", "%s is JSON", filename)
		}
		return src, nil
	}
	file, diags := parseExpressions(filename, src)
	x := &evaluator{
		sources: map[string]*hcl.File{filename: file}, variables: make(map[string]*variable), locals: make(map[string]*hcl.Attribute),
		scope: &hcl.EvalContext{Variables: make(map[string]cty.Value), Functions: functions(filepath.Dir(filename))},
	}
	if !x.check(diags) {
		return nil, x.err()
	}
	body := file.Body.(*hclsyntax.Body)
	x.limitLoops(body)
	x.readDeclarations(body)
	x.limitOutputLoops(body)
	if err := x.assignAll(in); err != nil {
		return nil, err
	}
	for _, stage := range []func(){x.bindVariables, x.bindLocals, func() { x.rewriteFile(body) }} {
		stage()
		if x.diags.HasErrors() {
			return nil, x.err()
		}
	}
	return applyEdits(file.Bytes, x.edits), nil
}

// evaluator expands one gang file.
type evaluator struct {
	sources     map[string]*hcl.File
	diags       hcl.Diagnostics
	variables   map[string]*variable
	locals      map[string]*hcl.Attribute // the locals that have not been evaluated yet
	scope       *hcl.EvalContext
	edits       []sourceEdit
	editedBytes int  // the total length of the edits' text
	tooLarge    bool // a loop or a result exceeded its limit
}

type sourceEdit struct {
	at   hcl.Range
	text string
}

// check records diags, and reports whether they are free of errors.
func (x *evaluator) check(diags hcl.Diagnostics) bool {
	for _, d := range diags {
		d.Subject = cmp.Or(d.Subject, new(hcl.Range))
	}
	x.diags = append(x.diags, diags...)
	return !diags.HasErrors()
}

func (x *evaluator) fail(at hcl.Range, summary, format string, args ...any) {
	x.diags = append(x.diags, newDiagnostic("", at, summary, fmt.Sprintf(format, args...)))
}

func (x *evaluator) err() error { return newParseError(x.diags, x.sources) }

func (x *evaluator) attributes(body hcl.Body) hcl.Attributes {
	attributes, diags := body.JustAttributes()
	x.check(diags)
	return attributes
}

func (x *evaluator) readDeclarations(body hcl.Body) {
	content, _, diags := body.PartialContent(declarationSchema)
	x.check(diags)
	for _, block := range content.Blocks {
		if block.Type == "variable" {
			x.declareBlock(block)
			continue
		}
		for name, a := range x.attributes(block.Body) {
			switch {
			case block.Type == "variables":
				x.declare(name, &variable{declared: a.NameRange, kind: cty.DynamicPseudoType}, a)
			case x.locals[name] != nil:
				x.fail(a.NameRange, "Duplicate local", "Local %q is already defined.", name)
			default:
				x.locals[name] = a
			}
		}
	}
}

// bindLocals evaluates the locals in the order of their dependencies.
func (x *evaluator) bindLocals() {
	values := make(map[string]cty.Value)
	pending := func(ref hcl.Traversal) bool {
		if ref.RootName() != "local" || len(ref) < 2 {
			return false
		}
		step, _ := ref[1].(hcl.TraverseAttr)
		return x.locals[step.Name] != nil
	}
	for !x.diags.HasErrors() {
		x.scope.Variables["local"] = cty.ObjectVal(values)
		if len(x.locals) == 0 {
			return
		}
		names := slices.Sorted(maps.Keys(x.locals))
		ready := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return slices.ContainsFunc(x.locals[name].Expr.Variables(), pending) })
		if len(ready) == 0 {
			x.fail(x.locals[names[0]].NameRange, "Cycle in locals", "These cannot be evaluated in any order: %s.", strings.Join(names, ", "))
		}
		for _, name := range ready {
			values[name], _ = x.evaluate(x.locals[name].Expr)
			delete(x.locals, name)
		}
	}
}

func (x *evaluator) evaluate(expr hcl.Expression) (cty.Value, bool) {
	for _, ref := range expr.Variables() {
		if root := ref.RootName(); root != "var" && root != "local" {
			x.fail(ref.SourceRange(), "Unknown variable", "Write var.%s for an input variable, %[1]q for a string, or \"$${%[1]s}\" for a run variable.", root)
			return cty.DynamicVal, false
		}
	}
	value, diags := expr.Value(x.scope)
	return value, x.check(diags) && !x.tooLarge
}

func (x *evaluator) rewriteFile(body *hclsyntax.Body) {
	for _, block := range body.Blocks {
		if isDeclaration(block.Type) {
			x.edits = append(x.edits, sourceEdit{at: block.Range()})
		} else {
			x.rewriteBody(block.Body)
		}
	}
}

func (x *evaluator) rewriteBody(body *hclsyntax.Body) {
	for _, name := range slices.Sorted(maps.Keys(body.Attributes)) {
		a := body.Attributes[name]
		found := hclsyntax.VisitAll(a.Expr, requireLiteral)
		duplicates := slices.DeleteFunc(slices.Clone(found), func(d *hcl.Diagnostic) bool { return d.Summary != duplicateKey })
		if found.HasErrors() && x.check(duplicates) {
			x.rewriteAttribute(a)
		}
	}
	for _, block := range body.Blocks {
		x.rewriteBody(block.Body)
	}
}

// jsonToHCL converts a JSON literal to HCL, which has template sequences and lacks two of JSON's escapes.
var jsonToHCL = strings.NewReplacer(`\\`, `\\`, `\b`, `\u0008`, `\f`, `\u000c`, `${`, `$\u007b`, `%{`, `%\u007b`)

func (x *evaluator) rewriteAttribute(a *hclsyntax.Attribute) {
	value, ok := x.evaluate(a.Expr)
	if !ok || value.IsNull() { // null leaves the attribute unset
		x.edits = append(x.edits, sourceEdit{at: a.SrcRange})
		return
	}
	if !x.checkFits(a, minJSONBytes(value, MaxFileBytes)) {
		return
	}
	literal, err := ctyjson.SimpleJSONValue{Value: value}.MarshalJSON()
	if err != nil {
		x.fail(a.Expr.Range(), "Invalid "+a.Name, "%s: %v.", a.Name, err)
	}
	if text := a.Name + " = " + jsonToHCL.Replace(string(literal)); x.checkFits(a, len(text)) {
		x.edits = append(x.edits, sourceEdit{a.SrcRange, text})
		x.editedBytes += len(text)
	}
}

// applyEdits returns src with the edits applied. It keeps the newlines of the replaced text, to preserve line numbers.
func applyEdits(src []byte, edits []sourceEdit) []byte {
	slices.SortFunc(edits, func(a, b sourceEdit) int { return cmp.Compare(a.at.Start.Byte, b.at.Start.Byte) })
	var out bytes.Buffer
	done := 0
	for _, e := range edits {
		out.Write(src[done:e.at.Start.Byte])
		out.WriteString(e.text + strings.Repeat("\n", bytes.Count(e.at.SliceBytes(src), []byte("\n"))))
		done = e.at.End.Byte
	}
	out.Write(src[done:])
	return out.Bytes()
}

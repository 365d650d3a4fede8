package config

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/ext/typeexpr"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	hcljson "github.com/hashicorp/hcl/v2/json"
	"github.com/zclconf/go-cty/cty"
	"github.com/zclconf/go-cty/cty/convert"

	"github.com/gangd/gangd/internal/config/decode"
	"github.com/gangd/gangd/internal/textfile"
)

// variableEnvPrefix precedes a variable's name in the environment.
const variableEnvPrefix = "GANGD_VAR_"

// VariableInputs are the sources of variable values. Later ones override earlier ones.
type VariableInputs struct {
	// Getenv looks up an environment variable. If it is nil, the environment is not used.
	Getenv func(string) string
	// Files are paths of HCL or JSON files.
	Files []string
	// Assignments have the form NAME=VALUE.
	Assignments []string
}

// variable is an input variable that a gang file declares. Its value is nil until it is assigned.
type variable struct {
	declared    hcl.Range
	kind        cty.Type
	validations hcl.Blocks
	// structured means that text from the command line or the environment is an HCL expression.
	structured bool
	value      *cty.Value
}

var (
	variableSchema = &hcl.BodySchema{
		Attributes: []hcl.AttributeSchema{{Name: "type"}, {Name: "default"}, {Name: "description"}},
		Blocks:     []hcl.BlockHeaderSchema{{Type: "validation"}},
	}
	validationSchema = &hcl.BodySchema{
		Attributes: []hcl.AttributeSchema{{Name: "condition", Required: true}, {Name: "error_message", Required: true}},
	}
)

func (x *evaluator) declareBlock(block *hcl.Block) {
	content, diags := block.Body.Content(variableSchema)
	x.check(diags)
	v := &variable{declared: block.DefRange, kind: cty.DynamicPseudoType, validations: content.Blocks}
	if a := content.Attributes["type"]; a != nil {
		v.kind, diags = typeexpr.TypeConstraint(a.Expr)
		v.structured = x.check(diags) && !v.kind.IsPrimitiveType()
	}
	x.declare(block.Labels[0], v, content.Attributes["default"])
}

func (x *evaluator) declare(name string, v *variable, defaultAttr *hcl.Attribute) {
	if x.variables[name] != nil {
		x.fail(v.declared, "Duplicate variable", "Variable %q is already declared.", name)
		return
	}
	x.variables[name] = v
	if defaultAttr == nil {
		return
	}
	x.assignExpression(name, defaultAttr.Expr, x.scope)
	if v.kind != cty.DynamicPseudoType || v.structured || v.value == nil || v.value.IsNull() {
		return
	}
	// As in Nomad, the default implies the type.
	v.structured = !v.value.Type().IsPrimitiveType()
	if !v.structured {
		v.kind = v.value.Type()
	}
}

func (x *evaluator) assignAll(in VariableInputs) error {
	for _, name := range slices.Sorted(maps.Keys(x.variables)) {
		if env := variableEnvPrefix + name; in.Getenv != nil && in.Getenv(env) != "" {
			x.assignText(env, name, in.Getenv(env))
		}
	}
	for _, path := range in.Files {
		src, err := readFile(path)
		if err != nil {
			return err
		}
		x.assignFile(path, src)
	}
	for _, assignment := range in.Assignments {
		name, value, ok := strings.Cut(assignment, "=")
		if !ok {
			return fileError("Invalid -var", "expected NAME=VALUE, got %q", assignment)
		}
		x.assignText("-var "+name, name, value)
	}
	return x.err()
}

func (x *evaluator) assignFile(path string, src []byte) {
	file, diags := parseExpressions(path, src)
	if IsJSON(src) && len(src) <= MaxFileBytes {
		doc := document{filename: path, src: textfile.Normalize(src)}
		if _, d := doc.objects(); d != nil {
			diags = hcl.Diagnostics{d}
		} else {
			file, diags = hcljson.Parse(doc.src, path)
		}
	}
	x.sources[path] = file
	if !x.check(diags) {
		return
	}
	if body, ok := file.Body.(*hclsyntax.Body); ok {
		x.limitLoops(body)
	}
	for _, a := range x.attributes(file.Body) {
		x.assignExpression(a.Name, a.Expr, nil)
	}
}

func (x *evaluator) assignText(source, name, value string) {
	x.sources[source] = &hcl.File{Bytes: []byte(value)}
	if v := x.variables[name]; v == nil || !v.structured {
		x.assign(name, cty.StringVal(value), document{filename: source, src: []byte(value)}.rangeOf(0, len(value)))
	} else if expr, diags := hclsyntax.ParseExpression([]byte(value), source, hcl.InitialPos); x.check(diags) {
		x.limitLoops(expr)
		x.assignExpression(name, expr, nil)
	}
}

func (x *evaluator) assignExpression(name string, expr hcl.Expression, scope *hcl.EvalContext) {
	if value, diags := expr.Value(scope); x.check(diags) {
		x.assign(name, value, expr.Range())
	}
}

func (x *evaluator) assign(name string, value cty.Value, at hcl.Range) {
	v := x.variables[name]
	if v == nil {
		x.fail(at, "Undeclared variable", "The gang file has no variable %q block.", name)
		return
	}
	value, err := convert.Convert(value, v.kind)
	if err != nil {
		x.fail(at, "Invalid value", "Variable %q has type %s: %v.", name, typeexpr.TypeString(v.kind), err)
		return
	}
	v.value = &value
}

// bindVariables puts the variables in scope, and validates them.
func (x *evaluator) bindVariables() {
	values := make(map[string]cty.Value)
	for name, v := range x.variables {
		if v.value == nil {
			x.fail(v.declared, "Unset variable", "Set it with -var %s=VALUE, -var-file or %s%[1]s, or give it a default.", name, variableEnvPrefix)
		} else {
			values[name] = *v.value
		}
	}
	if x.diags.HasErrors() {
		return
	}
	x.scope.Variables["var"] = cty.ObjectVal(values)
	for name, v := range x.variables {
		for _, block := range v.validations {
			x.validate(name, block)
		}
	}
}

func (x *evaluator) validate(name string, block *hcl.Block) {
	content, diags := block.Body.Content(validationSchema)
	if !x.check(diags) {
		return
	}
	read := func(attribute string, set decode.Setter) bool {
		expr := content.Attributes[attribute].Expr
		value, ok := x.evaluate(expr)
		if !ok {
			return false
		}
		err := set(plainValue(value))
		if err != nil {
			x.fail(expr.Range(), "Invalid "+attribute, "%s %v.", attribute, err)
		}
		return err == nil
	}
	var holds bool
	var message string
	if !read("condition", boolean(&holds)) || holds {
		return
	}
	if read("error_message", text(&message)) {
		x.fail(content.Attributes["condition"].Range, fmt.Sprintf("Invalid value for variable %q", name), "%s", message)
	}
}

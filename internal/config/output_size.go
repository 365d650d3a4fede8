package config

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"
)

// exposure describes how much of an expression's value ends up in the expanded file.
type exposure int

const (
	exposedWhole    exposure = iota
	exposedNonEmpty          // the value is flattened or joined, so only its non-empty elements appear
	exposedLength            // a loop iterates over the value, and produces some output for each element
)

// outputLoops finds the loops that add to the expanded file in every iteration, and lowers their limit.
// It follows only constructs that cannot discard elements.
type outputLoops struct {
	locals  map[string]*hcl.Attribute
	visited map[exposedExpr]bool
}

type exposedExpr struct {
	expr hcl.Expression
	how  exposure
}

// limitOutputLoops applies maxOutputIterations to the loops whose results end up in the expanded file.
func (x *evaluator) limitOutputLoops(file *hclsyntax.Body) {
	o := outputLoops{locals: x.locals, visited: make(map[exposedExpr]bool)}
	for _, block := range file.Blocks {
		if isDeclaration(block.Type) {
			continue
		}
		for _, node := range descendants(block) {
			if a, ok := node.(*hclsyntax.Attribute); ok {
				o.follow(exposedWhole, a.Expr)
			}
		}
	}
}

// follow visits each expression, unless it has already been visited with the same exposure.
func (o outputLoops) follow(how exposure, exprs ...hclsyntax.Expression) {
	for _, expr := range exprs {
		if key := (exposedExpr{expr, how}); !o.visited[key] {
			o.visited[key] = true
			o.visit(how, expr)
		}
	}
}

// visit lowers the limit if expr is a loop, and follows the expressions that produce its value.
func (o outputLoops) visit(how exposure, expr hclsyntax.Expression) {
	switch e := expr.(type) {
	case *loop:
		e.limit = maxOutputIterations
		o.follow(exposedLength, e.Expression)
	case *hclsyntax.ParenthesesExpr:
		o.follow(how, e.Expression)
	case *hclsyntax.TemplateWrapExpr:
		o.follow(how, e.Wrapped)
	case *hclsyntax.ScopeTraversalExpr:
		if len(e.Traversal) == 2 && e.Traversal.RootName() == "local" {
			if step, _ := e.Traversal[1].(hcl.TraverseAttr); o.locals[step.Name] != nil {
				o.follow(how, o.locals[step.Name].Expr.(hclsyntax.Expression))
			}
		}
	case *hclsyntax.FunctionCallExpr:
		if e.Name == "setproduct" && len(e.Args) == 1 {
			o.follow(exposedLength, e.Args...)
		}
	}
	if how != exposedLength {
		o.visitElements(how, expr)
	}
}

// visitElements follows the expressions that produce the elements of a collection or the parts of a string.
func (o outputLoops) visitElements(how exposure, expr hclsyntax.Expression) {
	switch e := expr.(type) {
	case *hclsyntax.ForExpr:
		if e.CondExpr == nil && (how == exposedWhole || !mayBeEmpty(e.ValExpr)) {
			o.follow(exposedLength, e.CollExpr)
		}
		o.follow(how, e.ValExpr)
	case *hclsyntax.TupleConsExpr:
		o.follow(how, e.Exprs...)
	case *hclsyntax.ObjectConsExpr:
		for _, item := range e.Items {
			o.follow(how, item.ValueExpr)
		}
	case *hclsyntax.TemplateExpr:
		o.follow(exposedNonEmpty, e.Parts...)
	case *hclsyntax.TemplateJoinExpr:
		o.follow(exposedNonEmpty, e.Tuple)
	case *hclsyntax.FunctionCallExpr:
		if slices.Contains([]string{"concat", "flatten", "join", "jsonencode", "lower", "reverse", "sort", "upper"}, e.Name) {
			o.follow(exposedNonEmpty, e.Args...)
		}
	}
}

// mayBeEmpty reports whether a loop's body could act as a filter, by giving an empty string or list.
func mayBeEmpty(expr hclsyntax.Expression) bool {
	allEmpty := func(exprs []hclsyntax.Expression) bool {
		return !slices.ContainsFunc(exprs, func(e hclsyntax.Expression) bool { return !mayBeEmpty(e) })
	}
	switch e := expr.(type) {
	case *hclsyntax.BinaryOpExpr, *hclsyntax.ObjectConsExpr:
		return false
	case *hclsyntax.LiteralValueExpr:
		return e.Val.RawEquals(cty.StringVal(""))
	case *hclsyntax.ScopeTraversalExpr:
		return len(e.Traversal) > 1
	case *hclsyntax.FunctionCallExpr:
		return e.Name != "format"
	case *hclsyntax.TemplateWrapExpr:
		return mayBeEmpty(e.Wrapped)
	case *hclsyntax.TemplateExpr:
		return allEmpty(e.Parts)
	case *hclsyntax.TupleConsExpr:
		return allEmpty(e.Exprs)
	}
	return true
}

// checkFits reports whether the expanded file has room for size more bytes. If it does not, checkFits records an
// error at the attribute.
func (x *evaluator) checkFits(a *hclsyntax.Attribute, size int) bool {
	if x.editedBytes+size > MaxFileBytes {
		x.failTooLarge(a.Expr.Range(), "Expression result too large", fmt.Sprintf(
			"With %s, the results of the file's loops and functions exceed the limit of %d bytes.", a.Name, MaxFileBytes))
	}
	return !x.tooLarge
}

// failTooLarge records that a limit was exceeded. It records only the first such error, because evaluation stops there.
func (x *evaluator) failTooLarge(at hcl.Range, summary, detail string) {
	if !x.tooLarge {
		x.tooLarge = true
		x.fail(at, summary, "%s", detail)
	}
}

// minJSONBytes returns a lower bound of a value's size as JSON, and is far cheaper than encoding the value. It stops
// counting above limit.
func minJSONBytes(v cty.Value, limit int) int {
	switch {
	case !v.IsKnown() || v.IsNull():
	case v.Type() == cty.String:
		return len(v.AsString()) + len(`""`)
	case v.Type() == cty.Number:
		whole, _ := v.AsBigFloat().Int64()
		return len(strconv.FormatInt(whole, 10))
	case v.CanIterateElements():
		n := 1
		for _, element := range v.Elements() {
			n += 1 + minJSONBytes(element, limit-n)
			if n > limit {
				break
			}
		}
		return n
	}
	return 1
}

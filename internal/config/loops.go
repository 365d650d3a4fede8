package config

import (
	"fmt"
	"slices"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"
)

const (
	// maxOutputIterations limits a loop that adds to the gang in every iteration. More cannot fit in a request.
	maxOutputIterations = MaxFileBytes / 2
	// maxIterations limits all other loops, whose results may be filtered or reduced.
	maxIterations = 100_000_000
)

// loop is an expression that counts iterations. It wraps the collection of a for expression or directive, or the
// arguments of setproduct. HCL cannot limit the cost of an evaluation, so this wrapper refuses a loop that is too
// long before the loop runs.
type loop struct {
	// The parentheses keep the wrapped expression visible to walks of the syntax tree.
	*hclsyntax.ParenthesesExpr
	evaluator       *evaluator
	at              hcl.Range
	countIterations func(cty.Value) float64
	limit           float64
	// outer is the loop that evaluates this one, with the same collection, in each of its iterations.
	outer *loop
	// started counts the iterations so far. predicted also includes those that the outer loop is certain to cause.
	started, predicted float64
}

// Value evaluates the collection, and counts its elements as iterations. Once any loop is over its limit, Value
// returns an unknown value, which makes HCL skip the loop's body. It reports the error to the evaluator, because the
// functions try and can would discard a diagnostic.
func (l *loop) Value(ctx *hcl.EvalContext) (cty.Value, hcl.Diagnostics) {
	if l.evaluator.tooLarge {
		return cty.DynamicVal, nil
	}
	collection, diags := l.Expression.Value(ctx)
	n := l.countIterations(collection)
	l.started += n
	l.predicted = l.started
	if l.outer != nil {
		l.predicted = max(l.predicted, n*l.outer.predicted)
	}
	if l.predicted > l.limit {
		l.evaluator.failTooLarge(l.at, "Too many loop iterations", fmt.Sprintf(
			"This makes at least %.0f iterations, counting the loops around it; the limit is %.0f. Use smaller collections or fewer nested loops.", l.predicted, l.limit))
		return cty.DynamicVal, diags
	}
	return collection, diags
}

// countElements returns the length of a collection as a float, so that products cannot overflow.
func countElements(v cty.Value) float64 {
	if !v.IsKnown() || v.IsNull() || !v.CanIterateElements() {
		return 0
	}
	return float64(v.LengthInt())
}

// countCombinations returns the number of elements that setproduct produces for a list of sets.
func countCombinations(sets cty.Value) float64 {
	if countElements(sets) == 0 {
		return 0
	}
	n := 1.0
	for _, set := range sets.Elements() {
		n *= countElements(set)
	}
	return n
}

// limitLoops applies maxIterations to every loop under root.
func (x *evaluator) limitLoops(root hclsyntax.Node) {
	var fors []*hclsyntax.ForExpr
	for _, node := range descendants(root) {
		switch e := node.(type) {
		case *hclsyntax.ForExpr:
			e.CollExpr = x.newLoop(e, e.CollExpr, countElements)
			fors = append(fors, e)
		case *hclsyntax.FunctionCallExpr:
			if e.Name != "setproduct" || len(e.Args) == 0 {
				continue
			}
			if !e.ExpandFinal { // setproduct(a, b) becomes setproduct([a, b]...)
				e.Args = []hclsyntax.Expression{&hclsyntax.TupleConsExpr{Exprs: e.Args, SrcRange: e.Range(), OpenRange: e.OpenParenRange}}
				e.ExpandFinal = true
			}
			last := len(e.Args) - 1
			e.Args[last] = x.newLoop(e, e.Args[last], countCombinations)
		}
	}
	for _, e := range fors { // outer loops come first, so the nearest enclosing loop sets inner.outer last
		for _, node := range descendants(e.ValExpr) {
			if inner, ok := node.(*loop); ok {
				inner.outer = nil
				if e.CondExpr == nil && !slices.ContainsFunc(inner.Expression.Variables(), isLoopVariable) {
					inner.outer = e.CollExpr.(*loop)
				}
			}
		}
	}
}

func (x *evaluator) newLoop(owner, collection hclsyntax.Expression, size func(cty.Value) float64) *loop {
	return &loop{
		ParenthesesExpr: &hclsyntax.ParenthesesExpr{Expression: collection, SrcRange: collection.Range()},
		evaluator:       x, at: owner.Range(), countIterations: size, limit: maxIterations,
	}
}

func isLoopVariable(ref hcl.Traversal) bool {
	return ref.RootName() != "var" && ref.RootName() != "local"
}

// descendants returns root and the nodes under it, parents first.
func descendants(root hclsyntax.Node) (nodes []hclsyntax.Node) {
	_ = hclsyntax.VisitAll(root, func(node hclsyntax.Node) hcl.Diagnostics {
		nodes = append(nodes, node)
		return nil
	})
	return nodes
}

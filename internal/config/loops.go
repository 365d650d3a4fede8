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

// loop replaces the collection of a for expression or directive, or the arguments of setproduct.
// HCL has no evaluation budget, so this is where a loop can be refused before it runs.
type loop struct {
	// The parentheses keep the wrapped expression visible to walks of the syntax tree.
	*hclsyntax.ParenthesesExpr
	x     *evaluator
	at    hcl.Range
	size  func(cty.Value) float64
	limit float64
	// outer is the loop that evaluates this one, with the same collection, in each of its iterations.
	outer *loop
	// started counts the iterations so far. total also includes those that outer is certain to cause.
	started, total float64
}

// Value returns an unknown value once any loop is over its limit, which skips the loop's body.
// It reports to the evaluator, because try and can would discard a diagnostic.
func (l *loop) Value(ctx *hcl.EvalContext) (cty.Value, hcl.Diagnostics) {
	if l.x.tooLarge {
		return cty.DynamicVal, nil
	}
	collection, diags := l.Expression.Value(ctx)
	n := l.size(collection)
	l.started += n
	l.total = l.started
	if l.outer != nil {
		l.total = max(l.total, n*l.outer.total)
	}
	if l.total > l.limit {
		l.x.failTooLarge(l.at, "Too many loop iterations", fmt.Sprintf(
			"This makes at least %.0f iterations, counting the loops around it; the limit is %.0f. Use smaller collections or fewer nested loops.", l.total, l.limit))
		return cty.DynamicVal, diags
	}
	return collection, diags
}

// elements returns the length of a collection as a float, so that products cannot overflow.
func elements(v cty.Value) float64 {
	if !v.IsKnown() || v.IsNull() || !v.CanIterateElements() {
		return 0
	}
	return float64(v.LengthInt())
}

func combinations(sets cty.Value) float64 {
	if elements(sets) == 0 {
		return 0
	}
	n := 1.0
	for _, set := range sets.Elements() {
		n *= elements(set)
	}
	return n
}

// limitLoops applies maxIterations to every loop under root.
func (x *evaluator) limitLoops(root hclsyntax.Node) {
	var fors []*hclsyntax.ForExpr
	for _, node := range descendants(root) {
		switch e := node.(type) {
		case *hclsyntax.ForExpr:
			e.CollExpr = x.newLoop(e, e.CollExpr, elements)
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
			e.Args[last] = x.newLoop(e, e.Args[last], combinations)
		}
	}
	for _, e := range fors { // outermost first, so the nearest one wins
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
		x:               x, at: owner.Range(), size: size, limit: maxIterations,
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

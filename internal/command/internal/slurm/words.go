package slurm

import (
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// source returns the text of a node.
func (s script) source(node syntax.Node) string {
	return s.text[node.Pos().Offset():node.End().Offset()]
}

// arguments returns the words of a simple command without their quotes, or nil for another node. Variables stay
// unexpanded.
func (s script) arguments(node syntax.Node) []string {
	call, isCall := node.(*syntax.CallExpr)
	if !isCall {
		return nil
	}
	var args []string
	for _, word := range call.Args {
		var arg strings.Builder
		for _, part := range unquotedParts(word) {
			if quoted, isQuoted := part.(*syntax.SglQuoted); isQuoted {
				arg.WriteString(quoted.Value)
			} else {
				arg.WriteString(s.source(part))
			}
		}
		args = append(args, arg.String())
	}
	return args
}

// unquotedParts returns the parts of a word, with the contents of double quotes in place of the quotes.
func unquotedParts(word *syntax.Word) []syntax.WordPart {
	var parts []syntax.WordPart
	for _, part := range word.Parts {
		if quoted, isQuoted := part.(*syntax.DblQuoted); isQuoted {
			parts = append(parts, quoted.Parts...)
		} else {
			parts = append(parts, part)
		}
	}
	return parts
}

// copiedVariable returns the variable that a word consists of, as in "$NAME", or else "". The word may be nil.
func copiedVariable(word *syntax.Word) string {
	if word == nil {
		return ""
	}
	parts := unquotedParts(word)
	if len(parts) != 1 {
		return ""
	}
	if p, isVariable := parts[0].(*syntax.ParamExp); isVariable && p.Param != nil && p.Exp == nil {
		return p.Param.Value
	}
	return ""
}

// hasDefault reports whether an expansion handles an unset variable, as ${NAME:-0} and ${NAME+x} do.
func hasDefault(p *syntax.ParamExp) bool {
	operators := []syntax.ParExpOperator{
		syntax.DefaultUnset, syntax.DefaultUnsetOrNull, syntax.AssignUnset, syntax.AssignUnsetOrNull,
		syntax.AlternateUnset, syntax.AlternateUnsetOrNull,
	}
	return p.Param != nil && p.Exp != nil && slices.Contains(operators, p.Exp.Op)
}

func isEmptyString(word *syntax.Word) bool {
	return !slices.ContainsFunc(unquotedParts(word), func(part syntax.WordPart) bool {
		quoted, isQuoted := part.(*syntax.SglQuoted)
		return !isQuoted || quoted.Value != ""
	})
}

// presenceTests returns the words of a test command if it asks whether a value is empty, as [ -n "$A" ], [[ $A ]] and
// test "x$A" = x do. It returns nil for other commands, and for comparisons such as [ "$A" = 0 ].
func presenceTests(node syntax.Node) []*syntax.Word {
	var words []*syntax.Word
	hasOperator := false
	switch n := node.(type) {
	case *syntax.CallExpr:
		if len(n.Args) == 0 || n.Args[0].Lit() != "[" && n.Args[0].Lit() != "test" {
			return nil
		}
		words = slices.DeleteFunc(slices.Clone(n.Args[1:]), func(w *syntax.Word) bool { return w.Lit() == "]" || w.Lit() == "!" })
	case *syntax.TestClause:
		syntax.Walk(n, func(node syntax.Node) bool {
			if unary, isUnary := node.(*syntax.UnaryTest); isUnary && slices.Contains([]string{"-n", "-z", "-v"}, unary.Op.String()) {
				hasOperator = true
			}
			word, isWord := node.(*syntax.Word)
			if isWord {
				words = append(words, word)
			}
			return !isWord
		})
	}
	if hasOperator || len(words) == 1 || slices.ContainsFunc(words, marksPresenceTest) {
		return words
	}
	return nil
}

// marksPresenceTest reports whether a word is an operator or an operand that only a test for emptiness has.
func marksPresenceTest(word *syntax.Word) bool {
	literal := &syntax.Word{Parts: unquotedParts(word)}
	return isEmptyString(word) || slices.Contains([]string{"-n", "-z", "-v", "x", "X"}, literal.Lit())
}

// calls reports whether a statement is a call of the named command.
func calls(statement *syntax.Stmt, name string) bool {
	call, isCall := statement.Cmd.(*syntax.CallExpr)
	return isCall && len(call.Args) > 0 && call.Args[0].Lit() == name
}

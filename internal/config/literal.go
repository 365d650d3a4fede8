package config

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"

	"github.com/gangd/gangd/internal/config/decode"
	"github.com/gangd/gangd/internal/textfile"
)

const (
	// MaxFileBytes limits the size of a file, and of a request body that contains gangs.
	MaxFileBytes = 1 << 20
	// maxOperators limits the number of tokens in a file that can make the parser recurse.
	maxOperators = 50_000
	// maxOperatorsPerExpr limits such tokens in one expression, because the cost of parsing it is quadratic in their number.
	maxOperatorsPerExpr = 500
)

// parse parses HCL that may contain only literal values.
func parse(filename string, src []byte) (*hcl.File, hcl.Diagnostics) {
	file, diags := parseExpressions(filename, src)
	if diags.HasErrors() {
		return file, diags
	}
	return file, outermost(hclsyntax.VisitAll(file.Body.(*hclsyntax.Body), requireLiteral))
}

// parseExpressions reads HCL of limited size and depth. Ranges refer to the normalized file.Bytes.
func parseExpressions(filename string, src []byte) (*hcl.File, hcl.Diagnostics) {
	file := &hcl.File{Bytes: src, Body: hcl.EmptyBody()}
	start := hcl.InitialPos
	if len(src) > MaxFileBytes {
		return file, hcl.Diagnostics{newDiagnostic("", hcl.Range{Filename: filename, Start: start, End: start}, "File too large",
			fmt.Sprintf("The input has %d bytes; the limit is %d.", len(src), MaxFileBytes))}
	}
	src = textfile.Normalize(src)
	file.Bytes = src
	if at := bytes.IndexByte(src, 0); at >= 0 { // the parser reports other invalid bytes, and allows them in comments
		return file, hcl.Diagnostics{document{filename, src}.notUTF8(at)}
	}
	if d := checkNesting(filename, src); d != nil {
		return file, hcl.Diagnostics{d}
	}
	parsed, diags := hclsyntax.ParseConfig(src, filename, start)
	if diags.HasErrors() {
		if parsed != nil {
			file = parsed
		}
		return file, earliest(diags)
	}
	return parsed, nil
}

// earliest keeps only the first diagnostic in source order. After an error such as an unclosed string, most other
// errors are its consequences.
func earliest(diags hcl.Diagnostics) hcl.Diagnostics {
	return hcl.Diagnostics{slices.MinFunc(diags, func(a, b *hcl.Diagnostic) int { return cmp.Compare(a.Subject.Start.Byte, b.Subject.Start.Byte) })}
}

// outermost drops the diagnostics within an expression that was already rejected. In diags, the diagnostic of an
// expression must come before those of its subexpressions.
func outermost(diags hcl.Diagnostics) hcl.Diagnostics {
	var kept hcl.Diagnostics
	for _, d := range diags {
		if len(kept) == 0 || !kept[len(kept)-1].Subject.Overlaps(*d.Subject) {
			kept = append(kept, d)
		}
	}
	return kept
}

// countSymbols counts the bytes other than letters, digits and blanks. That is an upper bound on the number of
// brackets and operators.
func countSymbols(src []byte) int {
	n := 0
	for _, c := range src {
		switch {
		case 'a' <= c && c <= 'z', 'A' <= c && c <= 'Z', '0' <= c && c <= '9', c == ' ', c == '\t':
		default:
			n++
		}
	}
	return n
}

// checkNesting rejects input that would overflow the recursive parser's stack. It runs before parsing.
func checkNesting(filename string, src []byte) *hcl.Diagnostic {
	if countSymbols(src) <= decode.MaxNesting {
		return nil
	}
	tokens, _ := hclsyntax.LexConfig(src, filename, hcl.InitialPos) // the parser reports any lexical error again
	depth := 0
	operators := 0
	exprStart := 0 // number of operators before the current expression
	open := 0      // open brackets and parentheses, within which an expression may span lines
	for _, t := range tokens {
		switch t.Type {
		case hclsyntax.TokenOBrack, hclsyntax.TokenOParen:
			open++
		case hclsyntax.TokenCBrack, hclsyntax.TokenCParen:
			open--
		case hclsyntax.TokenComma, hclsyntax.TokenEqual:
			exprStart = operators
		case hclsyntax.TokenNewline:
			if open <= 0 {
				exprStart = operators
			}
		}
		switch t.Type {
		case hclsyntax.TokenOBrace, hclsyntax.TokenOBrack, hclsyntax.TokenOParen,
			hclsyntax.TokenTemplateInterp, hclsyntax.TokenTemplateControl:
			depth++
			operators++
		case hclsyntax.TokenCBrace, hclsyntax.TokenCBrack, hclsyntax.TokenCParen, hclsyntax.TokenTemplateSeqEnd:
			depth--
		case hclsyntax.TokenIdent, hclsyntax.TokenNumberLit, hclsyntax.TokenQuotedLit, hclsyntax.TokenStringLit,
			hclsyntax.TokenOQuote, hclsyntax.TokenCQuote, hclsyntax.TokenOHeredoc, hclsyntax.TokenCHeredoc,
			hclsyntax.TokenEqual, hclsyntax.TokenComma, hclsyntax.TokenColon, hclsyntax.TokenNewline,
			hclsyntax.TokenComment, hclsyntax.TokenEOF:
		default:
			operators++
		}
		if depth > decode.MaxNesting {
			return newDiagnostic("", t.Range, "Nested too deeply", fmt.Sprintf("Blocks and values can be nested at most %d levels deep.", decode.MaxNesting))
		}
		if operators-exprStart > maxOperatorsPerExpr {
			return newDiagnostic("", t.Range, "Too many brackets and operators", fmt.Sprintf("The limit is %d consecutive ones per value.", maxOperatorsPerExpr))
		}
		if operators > maxOperators {
			return newDiagnostic("", t.Range, "Too many brackets and operators", fmt.Sprintf("The limit is %d per file.", maxOperators))
		}
	}
	return nil
}

// requireLiteral rejects every expression that would have to be evaluated.
func requireLiteral(node hclsyntax.Node) hcl.Diagnostics {
	refuse := func(detail string) hcl.Diagnostics {
		return hcl.Diagnostics{newDiagnostic("", node.Range(), "Literal value required", detail)}
	}
	switch n := node.(type) {
	case *hclsyntax.ScopeTraversalExpr:
		if n.Traversal.RootName() == "var" {
			return refuse("Variables work only in gang files that the gangd CLI reads.")
		}
		return refuse(fmt.Sprintf("Variables are not supported; for a string, write %q.", n.Traversal.RootName()))
	case *hclsyntax.LiteralValueExpr:
		if n.Val.Type().FriendlyName() == "number" && n.Val.AsBigFloat().MantExp(nil) > 1024 {
			return refuse("The number is too large.")
		}
	case *hclsyntax.UnaryOpExpr:
		if n.Op != hclsyntax.OpNegate {
			return refuse("Operators are not supported; use a literal value.")
		}
	case *hclsyntax.TemplateWrapExpr:
		return refuse("Interpolation is not supported; escape ${ as $${.")
	case *hclsyntax.TemplateExpr:
		for _, part := range n.Parts {
			if _, ok := part.(*hclsyntax.LiteralValueExpr); !ok {
				return refuse("Interpolation is not supported; escape ${ as $${ and %{ as %%{.")
			}
		}
	case *hclsyntax.ObjectConsExpr:
		return requireLiteralKeys(n)
	case *hclsyntax.Attribute, hclsyntax.Attributes, *hclsyntax.Block, hclsyntax.Blocks, *hclsyntax.Body,
		hclsyntax.ChildScope, *hclsyntax.TupleConsExpr, *hclsyntax.ObjectConsKeyExpr:
	default:
		return refuse("Expressions are not supported; use a literal value.")
	}
	return nil
}

const duplicateKey = "Duplicate key"

// requireLiteralKeys rejects computed keys. It also rejects duplicate keys, of which HCL would silently keep the last.
func requireLiteralKeys(n *hclsyntax.ObjectConsExpr) hcl.Diagnostics {
	seen := map[string]bool{}
	for _, item := range n.Items {
		name := hcl.ExprAsKeyword(item.KeyExpr)
		if quoted, ok := unwrapKey(item.KeyExpr).(*hclsyntax.TemplateExpr); ok && quoted.IsStringLiteral() {
			value, _ := quoted.Value(nil)
			name = value.AsString()
		} else if name == "" {
			return hcl.Diagnostics{newDiagnostic("", item.KeyExpr.Range(), "Literal value required", "A key must be an identifier or a quoted string.")}
		}
		if seen[name] {
			return hcl.Diagnostics{newDiagnostic("", item.KeyExpr.Range(), duplicateKey, fmt.Sprintf("%q is already set in this object.", name))}
		}
		seen[name] = true
	}
	return nil
}

func unwrapKey(key hclsyntax.Expression) hclsyntax.Expression {
	if k, ok := key.(*hclsyntax.ObjectConsKeyExpr); ok && !k.ForceNonLiteral {
		return k.Wrapped
	}
	return key
}

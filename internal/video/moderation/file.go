package moderation

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/gohcl"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"

	"github.com/gangd/gangd/internal/textfile"
)

// File is a parsed policy file.
type File struct {
	Text    Policy
	Tenants map[string]Policy
	// Images is the path of an image list for ParseImages, as written in the file, or empty.
	Images string
}

// Limits of a policy file.
const (
	maxPolicyBytes = 1 << 20
	// maxNesting is the depth of a list inside a category block inside a tenant block.
	maxNesting = 3
)

// rulesBlock is the schema of the rules at the top level, and in a tenant block.
type rulesBlock struct {
	Allow         *hcl.Attribute  `hcl:"allow,optional"`
	CheckNegative bool            `hcl:"check_negative_prompt,optional"`
	Categories    []categoryBlock `hcl:"category,block"`
}

type categoryBlock struct {
	Name     string         `hcl:"name,label"`
	Terms    *hcl.Attribute `hcl:"terms,optional"`
	Patterns *hcl.Attribute `hcl:"patterns,optional"`
	At       hcl.Range      `hcl:",def_range"`
}

type tenantBlock struct {
	Name  string    `hcl:"name,label"`
	At    hcl.Range `hcl:",def_range"`
	Rules hcl.Body  `hcl:",remain"`
}

type fileBody struct {
	Images  *hcl.Attribute `hcl:"images,optional"`
	Tenants []tenantBlock  `hcl:"tenant,block"`
	Rules   hcl.Body       `hcl:",remain"`
}

// ParsePolicy parses a policy file in HCL, such as testdata/policy.hcl. The error joins one *hcl.Diagnostic, with its
// position, for each problem.
func ParsePolicy(name string, src []byte) (File, error) {
	r := &policyReader{}
	f := r.readFile(name, src)
	if !r.diags.HasErrors() {
		return f, nil
	}
	slices.SortStableFunc(r.diags, func(a, b *hcl.Diagnostic) int { return cmp.Compare(a.Subject.Start.Byte, b.Subject.Start.Byte) })
	return File{}, fmt.Errorf("read a moderation policy: %w", errors.Join(firstN(r.diags, maxErrors).Errs()...))
}

// policyReader parses a policy, and collects its errors.
type policyReader struct{ diags hcl.Diagnostics }

func (r *policyReader) addError(at hcl.Range, summary, format string, args ...any) {
	r.diags = append(r.diags, &hcl.Diagnostic{Severity: hcl.DiagError, Summary: summary, Detail: fmt.Sprintf(format, args...), Subject: &at})
}

func (r *policyReader) readFile(name string, src []byte) File {
	var out File
	if len(src) <= maxPolicyBytes {
		src = textfile.Normalize(src)
	}
	r.checkTokens(name, src)
	if r.diags.HasErrors() {
		return out
	}
	parsed, diags := hclsyntax.ParseConfig(src, name, hcl.InitialPos)
	r.diags = diags
	if diags.HasErrors() {
		return out
	}
	var body fileBody
	r.diags = gohcl.DecodeBody(parsed.Body, nil, &body)
	out.Text = r.readPolicy(body.Rules)
	if body.Images != nil {
		out.Images, _ = r.readString(body.Images.Expr)
	}
	for _, t := range body.Tenants {
		if _, duplicate := out.Tenants[t.Name]; duplicate || t.Name == "" {
			r.addError(t.At, "Invalid tenant", "Each tenant block requires a unique, non-empty name.")
			continue
		}
		if out.Tenants == nil {
			out.Tenants = make(map[string]Policy)
		}
		out.Tenants[t.Name] = r.readPolicy(t.Rules)
	}
	return out
}

// checkTokens rejects expressions that would need evaluation, and nesting deep enough to overwhelm the parser.
func (r *policyReader) checkTokens(name string, src []byte) {
	if len(src) > maxPolicyBytes {
		r.addError(hcl.Range{Filename: name, Start: hcl.InitialPos, End: hcl.InitialPos}, "File too large", "The file has %d bytes; the limit is %d.", len(src), maxPolicyBytes)
		return
	}
	if at := bytes.IndexByte(src, 0); at >= 0 { // the parser reports other invalid bytes
		position := hcl.Pos{Line: 1 + bytes.Count(src[:at], []byte("\n")), Column: at - bytes.LastIndexByte(src[:at], '\n'), Byte: at}
		r.addError(hcl.Range{Filename: name, Start: position, End: position}, "Invalid character encoding", "The file is not UTF-8. Save it as UTF-8.")
		return
	}
	tokens, _ := hclsyntax.LexConfig(src, name, hcl.InitialPos) // the parser reports any error again
	depth := 0
	for _, t := range tokens {
		switch t.Type {
		case hclsyntax.TokenOBrace, hclsyntax.TokenOBrack:
			depth++
		case hclsyntax.TokenCBrace, hclsyntax.TokenCBrack:
			depth--
		case hclsyntax.TokenIdent, hclsyntax.TokenNumberLit, hclsyntax.TokenOQuote, hclsyntax.TokenQuotedLit, hclsyntax.TokenCQuote,
			hclsyntax.TokenEqual, hclsyntax.TokenComma, hclsyntax.TokenNewline, hclsyntax.TokenComment, hclsyntax.TokenEOF,
			hclsyntax.TokenQuotedNewline, hclsyntax.TokenInvalid, hclsyntax.TokenBadUTF8:
		default:
			r.addError(t.Range, "Literal value required", "A policy supports only identifiers, quoted strings and lists of strings. In a string, write $${ for ${, and %%%%{ for %%{.")
			return
		}
		if depth > maxNesting {
			r.addError(t.Range, "Nested too deeply", "A policy can nest only lists in category blocks, and category blocks in tenant blocks.")
			return
		}
	}
}

func (r *policyReader) readPolicy(body hcl.Body) Policy {
	var rules rulesBlock
	r.diags = append(r.diags, gohcl.DecodeBody(body, nil, &rules)...)
	out := Policy{Allow: r.readList(rules.Allow, checkTerm), CheckNegative: rules.CheckNegative}
	for _, c := range rules.Categories {
		if !categoryPattern.MatchString(c.Name) {
			r.addError(c.At, "Invalid category", "%q is not a valid category: use up to 40 of a-z, 0-9, '-', '_' and '/'.", c.Name)
		}
		if c.Terms == nil && c.Patterns == nil {
			r.addError(c.At, "Empty category", "Set terms, patterns, or both.")
		}
		out.Rules = append(out.Rules, Rule{Category: c.Name, Terms: r.readList(c.Terms, checkTerm), Patterns: r.readList(c.Patterns, checkPattern)})
	}
	if !r.diags.HasErrors() {
		if _, err := NewText(out); err != nil { // the policy as a whole exceeds a limit
			r.addError(body.MissingItemRange(), "Invalid policy", "%v.", err)
		}
	}
	return out
}

func checkTerm(term string) error {
	_, _, err := parseTerm(term)
	return err
}

func checkPattern(pattern string) error {
	_, err := regexp.Compile(pattern)
	return err
}

// readList reads a list of strings. It returns nil if the attribute is absent.
func (r *policyReader) readList(a *hcl.Attribute, check func(string) error) []string {
	if a == nil {
		return nil
	}
	elements, diags := hcl.ExprList(a.Expr)
	r.diags = append(r.diags, diags...)
	var out []string
	for _, e := range elements {
		text, ok := r.readString(e)
		if !ok {
			continue
		}
		if err := check(text); err != nil {
			r.addError(e.Range(), "Invalid "+a.Name, "%v.", err)
		}
		out = append(out, text)
	}
	return out
}

// readString evaluates an expression, and reports whether it is a string.
func (r *policyReader) readString(e hcl.Expression) (string, bool) {
	v, diags := e.Value(nil)
	r.diags = append(r.diags, diags...)
	if diags.HasErrors() {
		return "", false
	}
	if v.IsNull() || v.Type() != cty.String {
		r.addError(e.Range(), "String required", "Enclose the value in quotes.")
		return "", false
	}
	return v.AsString(), true
}

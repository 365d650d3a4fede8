package docs

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const troubleshooting = "operate/troubleshooting.md"

// waitSources are the directories under internal whose code explains waits.
var waitSources = []string{"coordinator", "fleet/capacity", "fleet/weights/staging", "gang", "policy", "scheduler", "video"}

// ambiguousNames belong to unrelated methods too, so calls of them are not followed.
var ambiguousNames = []string{"Error", "Reason", "String"}

var (
	formatVerb = regexp.MustCompile(`%[-+#.\d\[\]]*[a-z%]`)
	joints     = regexp.MustCompile(`^(%s|[;, ])+|(%s|[;, ])+$`) // where a text joins the other parts of a reason
	hasWords   = regexp.MustCompile(`[a-z]{2}.* | .*[a-z]{2}`)
)

func TestTroubleshooting_HasEveryWaitCode(t *testing.T) {
	page := readText(t, troubleshooting)
	codes := 0
	inspectSource(t, token.NewFileSet(), "../gangd/client", func(n ast.Node) {
		if spec, ok := n.(*ast.ValueSpec); ok && nameOf(spec.Type) == "WaitCode" && len(spec.Values) > 0 {
			codes++
			if heading := "### `" + stringOf(spec.Values[0]) + "`"; !strings.Contains(page, "\n"+heading+"\n") {
				t.Errorf("%s lacks the section %s", troubleshooting, heading)
			}
		}
	})
	if codes == 0 {
		t.Error("found no constants of the type client.WaitCode")
	}
}

// Readers search the page for the text that gangd printed. Each text must therefore appear on one line, with any
// values in place of its format verbs.
func TestTroubleshooting_HasEveryWaitReason(t *testing.T) {
	page := readText(t, troubleshooting)
	texts := waitTexts(t)
	if len(texts) < 150 {
		t.Errorf("found only %d texts: update startsWaitText if the product's names have changed", len(texts))
	}
	for _, text := range slices.Sorted(maps.Keys(texts)) {
		fixed := formatVerb.Split(joints.ReplaceAllString(text, ""), -1)
		for i := range fixed {
			fixed[i] = regexp.QuoteMeta(fixed[i])
		}
		if !regexp.MustCompile(strings.Join(fixed, ".*")).MatchString(page) {
			t.Errorf("%s: %s lacks an example of %q", texts[text], troubleshooting, text)
		}
	}
}

// waitTexts returns the string literals from which wait reasons are built, with their positions. It starts at the code
// that startsWaitText selects, and follows calls of functions that return a string. Without type information, it matches those by name.
func waitTexts(t *testing.T) map[string]token.Position {
	files := token.NewFileSet()
	var pending []ast.Node
	helpers := make(map[string][]ast.Node)
	key := func(name string, at ast.Node) string {
		if ast.IsExported(name) {
			return name
		}
		return filepath.Dir(files.File(at.Pos()).Name()) + "." + name
	}
	for _, dir := range waitSources {
		inspectSource(t, files, "../internal/"+dir, func(n ast.Node) {
			if startsWaitText(n) {
				pending = append(pending, n)
			} else if f, ok := n.(*ast.FuncDecl); ok && f.Type.Results != nil && nameOf(f.Type.Results.List[0].Type) == "string" {
				name := key(f.Name.Name, f)
				helpers[name] = append(helpers[name], f)
			}
		})
	}
	for _, name := range ambiguousNames {
		delete(helpers, name)
	}
	texts := make(map[string]token.Position)
	for i := 0; i < len(pending); i++ {
		ast.Inspect(pending[i], func(n ast.Node) bool {
			if call, ok := n.(*ast.CallExpr); ok {
				name := key(nameOf(call.Fun), call)
				pending = append(pending, helpers[name]...)
				delete(helpers, name)
			} else if text := stringOf(n); hasWords.MatchString(formatVerb.ReplaceAllString(text, "")) {
				texts[text] = files.Position(n.Pos())
			}
			return true
		})
	}
	return texts
}

// startsWaitText selects the functions that handle a ganginfo.WaitReason, and the texts that reach them in a constant or a field.
func startsWaitText(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.FuncDecl:
		name := n.Name.Name // only gangd doctor uses Conditions
		return mentions(n, "WaitReason") && name != "Conditions" || name == "DescribeWriterWait" || name == "Unavailable"
	case *ast.ValueSpec: // protections, the end of a shortage, and a video's causes
		name := n.Names[0].Name
		return strings.HasPrefix(name, "explain") || name == "AwaitsRecovery" || nameOf(n.Type) == "Cause"
	case *ast.CompositeLit: // the waits for pools, and restrictions to sets of nodes
		return nameOf(n.Type) == "Wait" || nameOf(n.Type) == "DefineSet"
	case *ast.AssignStmt: // why a pool cannot grow
		return nameOf(n.Lhs[0]) == "limit"
	}
	return false
}

// inspectSource visits the syntax of the Go files under a directory, except tests.
func inspectSource(t *testing.T, files *token.FileSet, dir string, visit func(ast.Node)) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		file, err := parser.ParseFile(files, path, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for n := range ast.Preorder(file) {
			visit(n)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

func mentions(root ast.Node, name string) bool {
	for n := range ast.Preorder(root) {
		if nameOf(n) == name {
			return true
		}
	}
	return false
}

// nameOf returns an identifier without its qualifier, or "" for other syntax.
func nameOf(n ast.Node) string {
	switch n := n.(type) {
	case *ast.Ident:
		return n.Name
	case *ast.SelectorExpr:
		return n.Sel.Name
	}
	return ""
}

// stringOf returns the value of a string literal, or "" for other syntax.
func stringOf(n ast.Node) string {
	literal, ok := n.(*ast.BasicLit)
	if !ok || literal.Kind != token.STRING {
		return ""
	}
	text, _ := strconv.Unquote(literal.Value) // the parser has checked it
	return text
}

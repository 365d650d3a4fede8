package architecture

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/gangd/gangd/"

type rule string

const (
	ruleUnknown rule = "package is not in layers_test.go"
	ruleLayer   rule = "import from a forbidden layer"
	ruleLibrary rule = "forbidden third-party import"
	ruleImpure  rule = "not allowed in a pure package"
)

type violation struct {
	rule    rule
	subject string
}

// goFiles lists the module's Go files, regardless of their build constraints.
func goFiles(t *testing.T, root fs.FS) (files []string) {
	t.Helper()
	err := fs.WalkDir(root, ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil || name == ".":
			return err
		case d.IsDir() && (d.Name() == "testdata" || d.Name() == "node_modules" || strings.ContainsAny(d.Name()[:1], "._")):
			return fs.SkipDir
		case !d.IsDir() && path.Ext(name) == ".go":
			files = append(files, name)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

func packageName(dir string) string { return strings.TrimPrefix(dir, "internal/") }

func layerOf(dir string) *layer {
	for i := range layers {
		if slices.Contains(layers[i].packages, packageName(dir)) {
			return &layers[i]
		}
	}
	return nil
}

// check returns the violations in one file, named relative to the module root.
func check(t *testing.T, name string, source []byte) (found []violation) {
	t.Helper()
	l := layerOf(path.Dir(name))
	if l == nil {
		return []violation{{ruleUnknown, path.Dir(name)}}
	}
	if strings.HasSuffix(name, "_test.go") {
		return nil
	}
	file, err := parser.ParseFile(token.NewFileSet(), name, source, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	imports := make(map[string]string) // paths by local name
	for _, spec := range file.Imports {
		imported := strings.Trim(spec.Path.Value, "\"`")
		if r, ok := l.allows(imported); !ok {
			found = append(found, violation{r, imported})
		}
		local := path.Base(imported)
		if spec.Name != nil {
			local = spec.Name.Name
		}
		imports[local] = imported
	}
	if l.pure {
		found = append(found, l.impurities(file, imports)...)
	}
	return found
}

// allows returns the rule that governs an import, and whether it is met.
func (l *layer) allows(imported string) (rule, bool) {
	if _, listed := l.values[imported]; listed {
		return ruleImpure, true
	}
	if dir, ours := strings.CutPrefix(imported, module); ours {
		other := layerOf(dir)
		return ruleLayer, other == l && !l.isolated || other != nil && slices.Contains(l.uses, other.name)
	}
	if host, _, _ := strings.Cut(imported, "/"); strings.Contains(host, ".") {
		return ruleLibrary, slices.Contains(l.libraries, imported) || !l.pure && len(l.libraries) == 0
	}
	return ruleImpure, !l.pure || slices.Contains(pureStandard, imported)
}

func (l *layer) impurities(file *ast.File, imports map[string]string) (found []violation) {
	for node := range ast.Preorder(file) {
		switch n := node.(type) {
		case *ast.GoStmt:
			found = append(found, violation{ruleImpure, "goroutine"})
		case *ast.ChanType:
			found = append(found, violation{ruleImpure, "channel"})
		case *ast.SelectorExpr:
			if from, ok := n.X.(*ast.Ident); ok && l.forbids(imports[from.Name], n.Sel.Name) {
				found = append(found, violation{ruleImpure, from.Name + "." + n.Sel.Name})
			}
		}
	}
	return found
}

func (l *layer) forbids(imported, name string) bool {
	allowed := l.values[imported]
	return slices.Contains(impureNames[imported], name) || allowed != nil && !slices.Contains(allowed, name)
}

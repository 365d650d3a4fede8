package architecture

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path"
	"strings"
	"testing"
)

// maxCommandMethods is the most methods that a type of the CLI may declare.
const maxCommandMethods = 50

// A type that every command can add methods to grows until it couples them all.
func TestCommand_TypesHaveFewMethods(t *testing.T) {
	const root = "../command"
	methods := make(map[string]int) // by directory and type
	for _, name := range goFiles(t, os.DirFS(root)) {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), path.Join(root, name), nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for _, decl := range file.Decls {
			if f, ok := decl.(*ast.FuncDecl); ok && f.Recv != nil {
				methods[path.Join("internal/command", path.Dir(name))+"."+receiverType(f)]++
			}
		}
	}
	if len(methods) == 0 {
		t.Fatalf("found no methods in %s", root)
	}
	for name, n := range methods {
		if n > maxCommandMethods {
			t.Errorf("%s has %d methods, and the limit is %d: split the type", name, n, maxCommandMethods)
		}
	}
}

// receiverType returns the name of a method's type, without a pointer or type parameters.
func receiverType(method *ast.FuncDecl) string {
	for node := range ast.Preorder(method.Recv.List[0].Type) {
		if name, ok := node.(*ast.Ident); ok {
			return name.Name
		}
	}
	return ""
}

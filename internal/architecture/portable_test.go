package architecture

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/tools/go/packages"
)

// This test only type-checks, which takes seconds. A cross-compilation would take minutes.
func TestGangdTypeChecksWithoutCgo(t *testing.T) {
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	for _, system := range []string{"linux", "darwin"} {
		t.Run(system, func(t *testing.T) {
			loaded, err := packages.Load(&packages.Config{
				Mode: packages.LoadImports | packages.NeedDeps | packages.NeedTypes | packages.NeedModule,
				Dir:  root,
				Env:  append(os.Environ(), "CGO_ENABLED=0", "GOOS="+system, "GOARCH=arm64"),
				ParseFile: func(files *token.FileSet, name string, source []byte) (*ast.File, error) {
					file, err := parser.ParseFile(files, name, source, parser.SkipObjectResolution)
					if err == nil && !strings.HasPrefix(name, root+"/") {
						dropFunctionBodies(file)
					}
					return file, err
				},
			}, "./gangd")
			if err != nil || len(loaded) != 1 {
				t.Fatalf("loaded %d packages: %v", len(loaded), err)
			}
			for p := range packages.Postorder(loaded) {
				for _, err := range p.Errors {
					// Without their function bodies, dependencies have unused imports.
					if err.Kind != packages.TypeError || p.Module != nil && p.Module.Main {
						t.Error(err)
					}
				}
			}
		})
	}
}

func dropFunctionBodies(file *ast.File) {
	for _, declaration := range file.Decls {
		if function, ok := declaration.(*ast.FuncDecl); ok {
			function.Body = nil
		}
	}
}

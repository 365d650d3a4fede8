package architecture

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"testing"
)

// A reader looks for the condition of an if or a switch, and overlooks an assignment or a call that precedes it.
func TestHeadersOnlyDeclareVariables(t *testing.T) {
	const root = "../.."
	for _, name := range goFiles(t, os.DirFS(root)) {
		files := token.NewFileSet()
		file, err := parser.ParseFile(files, filepath.Join(root, name), nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for node := range ast.Preorder(file) {
			if statement := headerStatement(node); statement != nil && !isDeclaration(statement) {
				t.Errorf("%s:%d: move this statement out of the header", name, files.Position(statement.Pos()).Line)
			}
		}
	}
}

// headerStatement returns the statement before the semicolon of an if or a switch, or nil.
func headerStatement(node ast.Node) ast.Stmt {
	switch node := node.(type) {
	case *ast.IfStmt:
		return node.Init
	case *ast.SwitchStmt:
		return node.Init
	}
	return nil
}

func isDeclaration(statement ast.Stmt) bool {
	assignment, ok := statement.(*ast.AssignStmt)
	return ok && assignment.Tok == token.DEFINE
}

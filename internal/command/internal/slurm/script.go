package slurm

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// mentionsSlurm matches a condition with which a script may find out whether it runs under Slurm.
var mentionsSlurm = regexp.MustCompile(`(?i)slurm|srun|sbatch|scontrol`)

// describesJob matches the variables that say which job runs where. A log line does no harm if they are empty.
var describesJob = regexp.MustCompile(`^\$SLURM(D_NODENAME|_JOB_?ID|_JOB_(NAME|PARTITION)|_(JOB_)?NODELIST|_SUBMIT_HOST)$`)

// script examines the code of one shell script that is sure to run.
type script struct {
	*analysis
	text string
	// placeOf returns the place of a line, for a finding.
	placeOf func(line uint) string
	// optional holds the variables that the script tests or gives a default, anywhere.
	optional map[string]bool
}

// shellScript examines a file that a shell runs.
func (a *analysis) shellScript(name, text string) []finding {
	ignored := a.directives(name, text)
	a.depth++
	found := a.shellText(text, func(line uint) string { return fmt.Sprintf("%s:%d", displayName(name), line) })
	a.depth--
	return append(ignored, found...)
}

// shellText examines shell code.
func (a *analysis) shellText(text string, placeOf func(line uint) string) []finding {
	file, err := syntax.NewParser().Parse(strings.NewReader(text), "")
	if err != nil {
		return nil // the shell reports it, or has a syntax of its own
	}
	s := script{analysis: a, text: text, placeOf: placeOf, optional: make(map[string]bool)}
	syntax.Walk(file, s.recordVariables)
	return s.statements(file.Stmts)
}

// recordVariables is a visitor that fills in defined and optional.
func (s script) recordVariables(node syntax.Node) bool {
	switch n := node.(type) {
	case *syntax.Assign:
		// "export A=$A" passes on a value, and does not provide one.
		if n.Name != nil && !n.Naked && copiedVariable(n.Value) != n.Name.Value {
			s.defined[n.Name.Value] = true
		}
	case *syntax.WordIter:
		s.defined[n.Name.Value] = true
	case *syntax.ParamExp:
		if hasDefault(n) {
			s.optional[n.Param.Value] = true
		}
		if hasDefault(n) && (n.Exp.Op == syntax.AssignUnset || n.Exp.Op == syntax.AssignUnsetOrNull) {
			s.defined[n.Param.Value] = true
		}
	case *syntax.TestClause, *syntax.CallExpr:
		for _, word := range presenceTests(n) {
			s.optional[copiedVariable(word)] = true
		}
	}
	return true
}

// statements examines a list of statements, up to one with which the script may end if it does not find Slurm.
func (s script) statements(list []*syntax.Stmt) []finding {
	var findings []finding
	for _, statement := range list {
		found := s.examine(statement)
		if isLogLine(statement) {
			found = slices.DeleteFunc(found, func(f finding) bool { return describesJob.MatchString(f.subject) })
		}
		findings = append(findings, found...)
		if len(found) == 0 && s.mayEndWithoutSlurm(statement) {
			break
		}
	}
	return findings
}

// isLogLine reports whether a statement only prints its arguments.
func isLogLine(statement *syntax.Stmt) bool {
	writesFile := slices.ContainsFunc(statement.Redirs, func(r *syntax.Redirect) bool { return r.Op != syntax.DplOut })
	return calls(statement, "echo") && !writesFile
}

// examine returns the findings in the parts of a node that are sure to run if the node does.
func (s script) examine(root syntax.Node) []finding {
	var findings []finding
	tested := make(map[*syntax.Word]bool)
	syntax.Walk(root, func(node syntax.Node) bool {
		switch n := node.(type) {
		case *syntax.FuncDecl:
			s.functions[n.Name.Value] = func() []finding { return s.examine(n.Body) }
		case *syntax.Block:
			findings = append(findings, s.statements(n.Stmts)...)
		case *syntax.IfClause:
			findings = append(findings, s.ifClause(n)...)
		case *syntax.CaseClause:
			findings = append(findings, s.caseClause(n)...)
		case *syntax.BinaryCmd:
			findings = append(findings, s.binaryCommand(n)...)
		case *syntax.ParamExp:
			findings = append(findings, s.expansion(n)...)
		case *syntax.ArithmExp, *syntax.ArithmCmd, *syntax.LetClause, *syntax.CStyleLoop:
			findings = append(findings, s.arithmetic(n)...)
		case *syntax.Assign:
			// A copy that the script later tests is as good as a test of the original.
			return n.Name == nil || !s.optional[n.Name.Value] || copiedVariable(n.Value) == ""
		case *syntax.Word:
			return !tested[n]
		case *syntax.TestClause, *syntax.CallExpr:
			for _, word := range presenceTests(n) {
				tested[word] = true
			}
			findings = append(findings, s.command(s.placeOf(n.Pos().Line()), s.arguments(n))...)
			return true
		default:
			return true
		}
		return false
	})
	return findings
}

// ifClause examines the first condition. The branches count only if each one depends on Slurm.
func (s script) ifClause(clause *syntax.IfClause) []finding {
	if len(clause.Cond) == 0 { // the clause is an "else"
		return s.statements(clause.Then)
	}
	findings := withoutCommands(s.statements(clause.Cond))
	if clause.Else == nil {
		return findings
	}
	otherwise := s.ifClause(clause.Else)
	if len(otherwise) == 0 {
		return findings
	}
	then := s.statements(clause.Then)
	if len(then) == 0 {
		return findings
	}
	return slices.Concat(findings, then, otherwise)
}

// caseClause examines the word that selects a branch, unless there is a branch for the empty string.
func (s script) caseClause(clause *syntax.CaseClause) []finding {
	for _, item := range clause.Items {
		if slices.ContainsFunc(item.Patterns, isEmptyString) {
			return nil
		}
	}
	return s.examine(clause.Word)
}

// binaryCommand examines a pipeline, or a list with && or ||.
func (s script) binaryCommand(list *syntax.BinaryCmd) []finding {
	left := s.examine(list.X)
	switch {
	case list.Op == syntax.OrStmt && !calls(list.Y, "exit"):
		return withoutCommands(left)
	case list.Op == syntax.OrStmt, list.Op == syntax.AndStmt && s.isCondition(list.X):
		return left
	}
	return append(left, s.examine(list.Y)...)
}

// isCondition reports whether a statement before && may fail in a correct run. Other commands are expected to succeed.
func (s script) isCondition(statement *syntax.Stmt) bool {
	switch command := statement.Cmd.(type) {
	case *syntax.BinaryCmd:
		return s.isCondition(command.X) || s.isCondition(command.Y)
	case *syntax.CallExpr:
		return len(command.Args) > 0 && !slices.Contains([]string{"cd", "mkdir", "echo", "source", "."}, command.Args[0].Lit())
	case *syntax.DeclClause:
		return false
	}
	return true
}

// mayEndWithoutSlurm reports whether a statement looks for Slurm, and can then end the script without an error.
func (s script) mayEndWithoutSlurm(statement *syntax.Stmt) bool {
	var condition syntax.Node
	switch command := statement.Cmd.(type) {
	case *syntax.IfClause:
		condition = command.Cond[0]
	case *syntax.BinaryCmd:
		condition = command.X
	case *syntax.CaseClause:
		condition = command
	default:
		return false
	}
	ends := false
	syntax.Walk(statement, func(node syntax.Node) bool {
		args := s.arguments(node)
		if len(args) > 0 && slices.Contains([]string{"exec", "exit", "return"}, args[0]) && !slices.Equal(args[1:], []string{"1"}) {
			ends = true
		}
		return true
	})
	return ends && mentionsSlurm.MatchString(s.source(condition))
}

// withoutCommands keeps only the findings about variables. It is for a condition, in which the script handles the
// failure of a missing command.
func withoutCommands(findings []finding) []finding {
	return slices.DeleteFunc(findings, func(f finding) bool { return !strings.HasPrefix(f.subject, "$") })
}

// expansion examines $NAME or ${NAME...}.
func (s script) expansion(p *syntax.ParamExp) []finding {
	if p.Param == nil || p.Names != 0 {
		return nil
	}
	findings := s.read(p.Param)
	if hasDefault(p) {
		isAlternative := p.Exp.Op == syntax.AlternateUnset || p.Exp.Op == syntax.AlternateUnsetOrNull
		if len(findings) == 0 || isAlternative || p.Exp.Word == nil {
			return nil
		}
		return s.examine(p.Exp.Word) // the variable is unset, so its default is used
	}
	if p.Index != nil {
		findings = append(findings, s.arithmetic(p.Index)...)
	}
	return findings
}

// arithmetic examines an expression, in which a variable needs no dollar sign.
func (s script) arithmetic(root syntax.Node) []finding {
	var findings []finding
	syntax.Walk(root, func(node syntax.Node) bool {
		switch n := node.(type) {
		case *syntax.Lit:
			findings = append(findings, s.read(n)...)
		case *syntax.ParamExp, *syntax.CmdSubst:
			findings = append(findings, s.examine(n)...)
			return false
		}
		return true
	})
	return findings
}

// read returns a finding if name is a variable of Slurm that nothing sets.
func (s script) read(name *syntax.Lit) []finding {
	if !strings.HasPrefix(name.Value, "SLURM") || s.isSet(name.Value) {
		return nil
	}
	problem := variableProblem(name.Value, s.job.Format)
	if problem == "" {
		return nil
	}
	return []finding{{s.placeOf(name.Pos().Line()), "$" + name.Value, problem}}
}

package slurm

import (
	"path"
	"regexp"
	"slices"
	"strings"
)

var (
	shells = []string{"sh", "bash", "dash", "ksh", "zsh"}
	// wrappers run the command that follows their own arguments.
	wrappers = []string{"env", "exec", "nice", "nohup", "stdbuf", "time", "timeout", "uv"}
	// wrapperArgument matches an option, an assignment, a number, or the "run" of "uv run".
	wrapperArgument = regexp.MustCompile(`^(-|\w+=|\d|run$)`)
	// shellShebang matches the first line of a shell script.
	shellShebang = regexp.MustCompile(`^#!.*\b(` + strings.Join(shells, "|") + `)\b`)
)

// analysis follows a job from its command line through the scripts that it starts.
type analysis struct {
	job Job
	// defined holds the variables that the scripts set, wherever they do so.
	defined map[string]bool
	// functions holds the shell functions that have been defined. A function is nil once it has been examined.
	functions map[string]func() []finding
	// visited holds the scripts that have been examined, so that recursion ends.
	visited map[string]bool
	// depth counts the script files that are being examined, one inside the other.
	depth int
	// changedDir is set after a cd to anywhere but the project. Relative paths are then unknown.
	changedDir bool
}

func newAnalysis(job Job) *analysis {
	return &analysis{job: job, defined: make(map[string]bool), functions: make(map[string]func() []finding), visited: make(map[string]bool)}
}

// isSet reports whether the user, gangd or a script sets a variable.
func (a *analysis) isSet(name string) bool {
	return a.defined[name] || slices.Contains(a.job.Variables, name) || a.job.HasArray && strings.HasPrefix(name, arrayPrefix)
}

func (a *analysis) run() []finding { return a.command("", a.job.Argv) }

// command examines a command that is sure to run.
func (a *analysis) command(place string, argv []string) []finding {
	if len(argv) == 0 {
		return nil
	}
	if examine, isFunction := a.functions[argv[0]]; isFunction {
		a.functions[argv[0]] = nil
		if examine == nil {
			return nil
		}
		return examine()
	}
	name := path.Base(argv[0])
	args := argv[1:]
	switch {
	case slices.Contains(wrappers, name):
		return a.command(place, a.unwrap(args))
	case slices.Contains(shells, name):
		return a.shellCommand(place, args)
	case (name == "source" || name == ".") && len(args) > 0:
		return a.shellScript(args[0], a.readOnce(args[0]))
	case strings.HasPrefix(name, "python") && len(args) > 0:
		return a.directives(args[0], a.readOnce(args[0]))
	case name == "cd" || name == "pushd":
		a.changedDir = len(args) == 0 || filesDirPrefix.ReplaceAllString(args[0]+"/", "") != ""
		return nil
	}
	if problem := commandProblem(name, a.job.Format); problem != "" && (name == argv[0] || path.IsAbs(argv[0])) {
		return []finding{{place, name, problem}}
	}
	if !strings.Contains(argv[0], "/") && place != "" {
		return nil // a shell finds this command on PATH
	}
	text := a.readOnce(argv[0])
	if shellShebang.MatchString(text) {
		return a.shellScript(argv[0], text)
	}
	return a.directives(argv[0], text)
}

// unwrap returns the command that follows a wrapper's own arguments, and records the variables that those set.
func (a *analysis) unwrap(args []string) []string {
	for len(args) > 0 && wrapperArgument.MatchString(args[0]) {
		name, _, _ := strings.Cut(args[0], "=")
		a.defined[name] = true
		args = args[1:]
	}
	return args
}

// shellCommand examines what a shell runs: the text after -c, or else a script.
func (a *analysis) shellCommand(place string, args []string) []finding {
	isText := false
	for i := 0; i < len(args); i++ {
		switch arg := args[i]; {
		case strings.HasPrefix(arg, "--"):
		case strings.HasPrefix(arg, "-"):
			isText = isText || strings.Contains(arg, "c")
			if strings.HasSuffix(arg, "o") {
				i++ // the option's name follows, as in "-euo pipefail"
			}
		case isText:
			return a.shellText(arg, func(uint) string { return place })
		default:
			return a.shellScript(arg, a.readOnce(arg))
		}
	}
	return nil
}

// readOnce returns the content of a script, or "" if it is unknown or has been examined.
func (a *analysis) readOnce(name string) string {
	isRelative := !path.IsAbs(name) && !strings.HasPrefix(name, "$")
	if a.visited[name] || a.changedDir && isRelative {
		return ""
	}
	a.visited[name] = true
	return a.job.Files.read(name)
}

// directives examines the #SBATCH lines of a script that the command line starts. sbatch ignores those of the scripts
// that such a script calls.
func (a *analysis) directives(name, text string) []finding {
	if a.depth > 0 {
		return nil
	}
	return a.ignoredDirectives(parseDirectives(displayName(name), text))
}

// displayName returns a script's path without the variable that it may start with.
func displayName(name string) string {
	if _, rest, found := strings.Cut(name, "/"); found && strings.HasPrefix(name, "$") {
		return rest
	}
	return name
}

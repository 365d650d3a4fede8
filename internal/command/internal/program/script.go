package program

import (
	"path"
	"regexp"
	"strings"
)

// interpreter describes the command line of a program that runs a script.
type interpreter struct {
	// name matches the program's base name, and subcommand is the word that must follow it, if any.
	name       *regexp.Regexp
	subcommand string
	// extension ends the name of its scripts.
	extension string
	// noScript matches the options with which it runs something else, or runs in another directory.
	noScript *regexp.Regexp
	// takesValue matches the options that may be followed by a value. It is nil if those are unknown.
	takesValue *regexp.Regexp
	// searchesPath is true if it looks in PATH for a script whose name has no slash.
	searchesPath bool
	// runsPrograms is true if another interpreter's command line may follow in place of a script.
	runsPrograms bool
}

var (
	launcherNoScript = regexp.MustCompile(`^(-[mh]|--(module|no.python|help))`)
	launcherOption   = regexp.MustCompile(`^--[\w-]+$`)
)

var interpreters = []interpreter{
	{name: regexp.MustCompile(`^python[\d.]*$`), extension: ".py", noScript: regexp.MustCompile(`^-($|-|[A-Za-z]*[cmhiV])`), takesValue: regexp.MustCompile(`^-[WX]$`)},
	{name: regexp.MustCompile(`^(ba)?sh$`), extension: ".sh", noScript: regexp.MustCompile(`^-(-|[A-Za-z]*[cs])`), takesValue: regexp.MustCompile(`^-\w*o$`), searchesPath: true},
	{name: regexp.MustCompile(`^(torchrun|deepspeed)$`), extension: ".py", noScript: launcherNoScript, takesValue: launcherOption},
	{name: regexp.MustCompile(`^accelerate$`), subcommand: "launch", extension: ".py", noScript: launcherNoScript, takesValue: launcherOption},
	{name: regexp.MustCompile(`^uv$`), subcommand: "run", extension: ".py", noScript: regexp.MustCompile(`^(-[mh]|--(module|directory|help))`), searchesPath: true, runsPrograms: true},
}

// findScript returns the script that a well-known interpreter runs, and whether it may come from PATH. It returns ""
// if in doubt, because any other argument may name a file that the program creates.
func findScript(argv []string) (script string, searchesPath bool) {
	for _, in := range interpreters {
		switch {
		case !in.name.MatchString(path.Base(argv[0])):
		case in.subcommand == "":
			return in.findScript(argv[1:])
		case len(argv) > 1 && argv[1] == in.subcommand:
			return in.findScript(argv[2:])
		}
	}
	return "", false
}

func (in interpreter) findScript(args []string) (script string, searchesPath bool) {
	for i, word := range args {
		switch {
		case in.noScript.MatchString(word):
			return "", false
		case strings.HasPrefix(word, "-"):
		case strings.HasSuffix(word, in.extension):
			return word, in.searchesPath && !strings.Contains(word, "/")
		case in.runsPrograms:
			return findScript(args[i:])
		case i == 0 || in.takesValue == nil || !in.takesValue.MatchString(args[i-1]):
			return "", false
		}
	}
	return "", false
}

package program

import (
	"cmp"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/command/internal/project"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/spelling"
)

// The codes of the refusals for which a shell has exit codes.
const (
	NotFound      gang.RefusalCode = "program_not_found"
	NotExecutable gang.RefusalCode = "program_not_executable"
)

// Check returns a *gang.RefusedError if the gang's command cannot start. contents is nil if the gang has no project,
// or if the CLI did not pack it.
func Check(spec gang.Spec, contents *project.Contents, syntax Syntax) error {
	if spec.Overrides == nil {
		return nil
	}
	c := checker{Overrides: spec.Overrides, template: spec.Template, contents: contents, syntax: syntax}
	if c.isUnsplit() {
		return gang.NameRefused(spec.Name, NotFound.Refuse(gang.OverrideCommand, "%s", describeUnsplit(c.Command, syntax)))
	}
	switch {
	case c.Setup != "" || !isLiteral(c.WorkDir) || !filepath.IsLocal(path.Clean(c.WorkDir)):
		return nil
	case contents == nil:
		return gang.NameRefused(spec.Name, c.checkJobFiles())
	}
	return gang.NameRefused(spec.Name, cmp.Or(c.checkWorkDir(), c.checkProgram(), c.checkScript()))
}

// checker compares a gang's command with its project.
type checker struct {
	*gang.Overrides
	template string
	contents *project.Contents
	syntax   Syntax
}

// isLiteral reports whether a path has no variable that the node replaces.
func isLiteral(word string) bool { return !strings.Contains(word, "$") }

// isUnsplit reports whether the command is a whole command line, rather than a path with spaces.
func (c checker) isUnsplit() bool {
	words := strings.Fields(c.Command)
	isFile := func(word string) bool { return c.has(path.Join(c.WorkDir, word)) || c.has(path.Clean(word)) }
	switch {
	case len(words) < 2 || isFile(c.Command):
		return false
	case c.contents == nil && len(c.Project) > 0: // the project is unknown
		return false
	}
	return !strings.Contains(words[0], "/") || strings.HasPrefix(words[1], "-") || isFile(words[0]) || isFile(words[1])
}

// has reports whether the project's directory on the node may have a file or directory.
func (c checker) has(name string) bool {
	_, found := c.lookup(name)
	return found
}

// lookup returns the mode of a path on the node, relative to the project's directory. The mode is fs.ModeIrregular if
// something other than the project may provide the path.
func (c checker) lookup(name string) (mode fs.FileMode, found bool) {
	others := slices.Collect(maps.Keys(c.Files))
	for _, volume := range c.Volumes {
		others = append(others, path.Clean(volume.Destination))
	}
	if c.Jobspec != nil {
		others = append(others, "alloc")
		for _, file := range c.Jobspec.Files {
			others = append(others, file.Destination)
		}
	}
	overlaps := func(other string) bool { return isWithin(name, other) || isWithin(other, name) }
	if slices.ContainsFunc(others, overlaps) || isWithin(name, "..") && (c.Jobspec != nil || len(c.Volumes) > 0) {
		return fs.ModeIrregular, true
	}
	if c.contents == nil {
		return 0, false
	}
	return c.contents.Lookup(name)
}

// isWithin reports whether a clean path is dir, or is below it.
func isWithin(name, dir string) bool { return strings.HasPrefix(name+"/", dir+"/") }

// hasImage reports whether the gang may run in a container. Only the default template is known to have no image.
func (c checker) hasImage() bool { return c.Image != "" || c.template != gang.DefaultTemplate }

func (c checker) checkWorkDir() error {
	dir := path.Clean(c.WorkDir)
	if c.has(dir) || c.hasImage() { // a container's working directory is created
		return nil
	}
	if c.existsLocally(dir) {
		return gang.RefuseField(gang.FieldWorkDir, "%s", c.describeIgnored(dir))
	}
	return gang.RefuseField(gang.FieldWorkDir, "the project %s has no directory %s; name one of its directories, or create it", c.contents.Root, dir)
}

// checkProgram checks a program that is a file of the project. Nodes look for it in PATH if its name has no slash, then
// in the working directory, and then at the top of the project.
func (c checker) checkProgram() error {
	searchesPath := !strings.Contains(c.Command, "/")
	isScript := path.Ext(c.Command) == ".py" || path.Ext(c.Command) == ".sh"
	if searchesPath && (!isScript || c.Image != "") {
		return nil
	}
	name := path.Join(c.WorkDir, c.Command)
	if !c.has(name) && c.has(path.Clean(c.Command)) {
		name = path.Clean(c.Command)
	}
	mode, found := c.lookup(name)
	switch {
	case path.IsAbs(c.Command) || !found:
		if problem := c.describeMissing(c.Command, searchesPath); problem != "" {
			return NotFound.Refuse(gang.OverrideCommand, "%s", problem)
		}
	case mode.IsRegular() && mode&0o111 == 0 && path.Ext(name) == ".py":
		return NotExecutable.Refuse(gang.OverrideCommand, "%s is not executable; run it with python3", c.Command)
	case mode.IsRegular() && mode&0o111 == 0:
		return NotExecutable.Refuse(gang.OverrideCommand, "%s is not executable; run chmod +x %s", c.Command, shellQuote(filepath.Join(c.contents.Root, name)))
	}
	return nil
}

func (c checker) checkScript() error {
	script, searchesPath := findScript(append([]string{c.Command}, c.Args...))
	if script == "" || !isLiteral(script) || !path.IsAbs(script) && c.has(path.Join(c.WorkDir, script)) {
		return nil
	}
	if problem := c.describeMissing(script, searchesPath); problem != "" {
		return gang.RefuseField(gang.OverrideArgs, "%s", problem)
	}
	return nil
}

// checkJobFiles refuses a Nomad job without a project that expects an uploaded script in the task directory.
func (c checker) checkJobFiles() error {
	if c.Jobspec == nil || len(c.Project) > 0 || c.hasImage() || c.WorkDir != "." {
		return nil
	}
	script, _ := findScript(append([]string{c.Command}, c.Args...))
	name := path.Clean(script)
	isRendered := slices.ContainsFunc(c.Jobspec.Files, func(file gang.JobspecFile) bool { return file.Destination == name })
	if _, uploaded := c.Files[name]; !uploaded || isRendered || len(c.Volumes) > 0 {
		return nil
	}
	return gang.RefuseField(gang.OverrideArgs, "the task starts in the parent of local/, which has the files of gangd_files; write local/%s", name)
}

// describeMissing explains why the node lacks a file that is not in the project, and gives the remedy. It returns ""
// if the node may have the file anyway. A name that may be in PATH counts as missing only if the user evidently meant
// a local file.
func (c checker) describeMissing(word string, searchesPath bool) string {
	name := path.Join(c.WorkDir, word)
	switch {
	case path.IsAbs(word):
		return c.describeLocalPath(word)
	case strings.Contains(word, "://"), searchesPath && c.Image != "": // uv downloads a URL, and images have scripts in PATH
		return ""
	case isWithin(name, ".."):
		return fmt.Sprintf("%s is outside the project %s, so nodes do not get it; copy it into the project, and use its path there", word, c.contents.Root)
	case c.existsLocally(name):
		return c.describeIgnored(name)
	}
	problem := fmt.Sprintf("the project %s has no file %s", c.contents.Root, name)
	switch meant := c.findSimilar(name); {
	case searchesPath && meant == "":
		return ""
	case meant != "":
		return fmt.Sprintf("%s; did you mean %s?", problem, c.fromWorkDir(meant, word))
	}
	return problem + "; correct the path, which starts in the project"
}

// describeLocalPath describes the absolute path of a project's file in a temporary directory, which tenants cannot
// see. Any other absolute path may be on a file system that the nodes share.
func (c checker) describeLocalPath(word string) string {
	isTemporary := isWithin(word, "/tmp") || isWithin(word, "/var/tmp")
	name, err := filepath.Rel(c.contents.Root, word)
	if err != nil || !isTemporary || c.hasImage() || len(c.Volumes) > 0 {
		return ""
	}
	if _, uploaded := c.contents.Lookup(name); !uploaded {
		return ""
	}
	return fmt.Sprintf("%s is a path on this machine, and nodes have the project elsewhere; write %s", word, c.fromWorkDir(name, word))
}

func (c checker) existsLocally(name string) bool {
	_, err := os.Stat(filepath.Join(c.contents.Root, name))
	return err == nil
}

// describeIgnored describes a local file or directory that the project omits.
func (c checker) describeIgnored(name string) string {
	if environment := path.Dir(path.Dir(name)); c.existsLocally(path.Join(environment, "pyvenv.cfg")) {
		return fmt.Sprintf("the virtual environment %s is not uploaded; start the program with uv run, or %s and run %s without a path",
			environment, c.syntax.assign(gang.FieldSetup, "pip install -r requirements.txt"), path.Base(name))
	}
	cause := "git ignores it"
	if c.contents.IsDownload(name) {
		cause = "it is part of an earlier download"
	}
	return fmt.Sprintf("%s is not uploaded, because %s; %s", name, cause, c.syntax.assign(gang.FieldInclude, name))
}

// findSimilar returns the project's file that a missing name most likely means, or "". That is the only file with the
// same base name, or else one with nearly the same path and the same extension.
func (c checker) findSimilar(name string) string {
	var sameBase, stems []string
	extension := path.Ext(name)
	for _, file := range c.contents.Files() {
		if path.Base(file) == path.Base(name) {
			sameBase = append(sameBase, file)
		}
		if path.Ext(file) == extension {
			stems = append(stems, strings.TrimSuffix(file, extension))
		}
	}
	if len(sameBase) == 1 {
		return sameBase[0]
	}
	if stem := spelling.Closest(strings.TrimSuffix(name, extension), stems); stem != "" {
		return stem + extension
	}
	return ""
}

// fromWorkDir returns the path that leads to a file of the project, to replace the word that the user wrote.
func (c checker) fromWorkDir(name, word string) string {
	relative, _ := filepath.Rel(path.Clean(c.WorkDir), name) // both are relative to the project
	if word == c.Command && !strings.Contains(relative, "/") {
		return "./" + relative
	}
	return relative
}

package slurm

import (
	"cmp"
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// directive is one option in a script's #SBATCH lines.
type directive struct {
	// text is the option as written, and value is its argument.
	text, value string
	place       string
}

// directives holds a script's options by their long names, without hyphens in front.
type directives map[string]directive

var (
	// optionPattern matches "--name=value", "--name value", "-N value" and "-Nvalue".
	optionPattern = regexp.MustCompile(`\s(?:--([\w-]+)(?:=|\s+)|-(\w)\s*)("[^"]*"|'[^']*'|[^-\s]\S*)`)
	longNames     = map[string]string{"a": "array", "d": "dependency", "G": "gpus", "N": "nodes", "n": "ntasks"}
	// countPattern matches the count in "8", "h100:8" and the range "2-4".
	countPattern = regexp.MustCompile(`(?:^|:)(\d+)(?:-\d+)?$`)
)

// parseDirectives reads the #SBATCH lines before a script's first command. sbatch ignores later ones too.
func parseDirectives(name, script string) directives {
	found := make(directives)
	number := 0
	for line := range strings.Lines(script) {
		number++
		if text := strings.TrimSpace(line); text != "" && !strings.HasPrefix(text, "#") {
			break
		}
		options, isDirective := strings.CutPrefix(line, "#SBATCH")
		if !isDirective {
			continue
		}
		options, _, _ = strings.Cut(options, "#")
		for _, match := range optionPattern.FindAllStringSubmatch(options, -1) {
			found[cmp.Or(match[1], longNames[match[2]])] = directive{
				text:  strings.TrimSpace(match[0]),
				value: strings.Trim(match[3], `"'`),
				place: fmt.Sprintf("%s:%d", name, number),
			}
		}
	}
	return found
}

// ignoredDirectives reports the directives that decide what a job computes, unless the job overrides them. As with
// sbatch, an option overrides a directive whatever its value.
func (a *analysis) ignoredDirectives(d directives) []finding {
	job := a.job
	var findings []finding
	report := func(option directive, remedy string) {
		findings = append(findings, finding{option.place, "#SBATCH " + option.text, "would be ignored; " + remedy})
	}
	if array, found := d["array"]; found && !a.isSet("SLURM_ARRAY_TASK_ID") {
		report(array, setting(job.Format, "array", array.value))
		a.job.HasArray = true // the same remedy sets the array's variables, so their uses need no findings
	}
	if dependency, found := d["dependency"]; found && dependency.value != "singleton" && !job.HasDependencies {
		report(dependency, setting(job.Format, "after", "GANG")+", or delete the line")
	}
	for variable := range strings.SplitSeq(d["export"].value, ",") {
		if name, _, hasValue := strings.Cut(variable, "="); hasValue && !a.isSet(name) {
			report(d["export"], "export its variables in the script, and delete the line")
		}
	}
	// The total of GPUs, which only a command line can omit, overrides every directive about the size.
	if job.HasGPUs || job.HasNodes && job.HasGPUsPerNode {
		return findings
	}
	if nodes := d.count("nodes"); nodes > 1 && !job.HasNodes {
		report(d["nodes"], setting(job.Format, "nodes", strconv.Itoa(nodes)))
	}
	source, option, count := d.gpus()
	if option == "gpus" && count > job.GPUs || option == "gpus-per-node" && count > 1 && !job.HasGPUsPerNode {
		report(source, setting(job.Format, option, strconv.Itoa(count)))
	}
	return findings
}

// gpus returns the directive that requests GPUs, and the equivalent option of gangd run with its value.
func (d directives) gpus() (source directive, option string, count int) {
	perTask := d.count("gpus-per-task")
	switch {
	case d.count("gpus") > 0:
		return d["gpus"], "gpus", d.count("gpus")
	case d.count("gpus-per-node") > 0:
		return d["gpus-per-node"], "gpus-per-node", d.count("gpus-per-node")
	case perTask > 0 && d.count("ntasks") > 0:
		return d["gpus-per-task"], "gpus", perTask * d.count("ntasks")
	case perTask > 0:
		return d["gpus-per-task"], "gpus-per-node", perTask * max(1, d.count("ntasks-per-node"))
	}
	for resource := range strings.SplitSeq(d["gres"].value, ",") {
		if strings.HasPrefix(resource, "gpu:") {
			count += parseCount(resource)
		}
	}
	return d["gres"], "gpus-per-node", count
}

// count returns the number that a directive requests, or 0 if there is none.
func (d directives) count(name string) int { return parseCount(d[name].value) }

func parseCount(value string) int {
	match := countPattern.FindStringSubmatch(value)
	if match == nil {
		return 0
	}
	count, _ := strconv.Atoi(match[1]) // the pattern admits only digits
	return count
}

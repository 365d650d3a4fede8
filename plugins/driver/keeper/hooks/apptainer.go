package hooks

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/gangd/gangd/plugins/driver/container"
	"github.com/gangd/gangd/plugins/driver/lane"
)

var (
	bindPath      = regexp.MustCompile(`(?m)^[ \t]*bind path[ \t]*=[ \t]*(.*\S)`)
	mountHostFS   = regexp.MustCompile(`(?m)^[ \t]*mount hostfs[ \t]*=[ \t]*yes`)
	listSeparator = regexp.MustCompile(`\s*,\s*`)
)

// apptainerEnv holds the variables of a template that was written when Apptainer ran its image.
type apptainerEnv map[string]string

func (e apptainerEnv) get(name string) string {
	return cmp.Or(e[name], e[strings.Replace(name, "APPTAINER", "SINGULARITY", 1)])
}

func (e apptainerEnv) isTrue(name string) bool {
	on, _ := strconv.ParseBool(e.get(name))
	return on
}

// export copies the variables that are meant for the container.
func (e apptainerEnv) export(to map[string]string) {
	for name, value := range e {
		if inner, found := strings.CutPrefix(name, "APPTAINERENV_"); found {
			to[inner] = value
		} else if inner, found := strings.CutPrefix(name, "SINGULARITYENV_"); found && e[inner]+e["APPTAINERENV_"+inner] == "" {
			to[inner] = value
		}
	}
}

// binds returns the mounts without which a program's files would end with its container. Later ones win.
func (e apptainerEnv) binds(withHostTemp bool) (binds []container.Bind, _ error) {
	for _, name := range []string{"APPTAINER_MOUNT", "APPTAINER_OVERLAY", "APPTAINER_OVERLAYIMAGE", "APPTAINER_FUSESPEC"} {
		if e.get(name) != "" {
			return nil, fmt.Errorf("images no longer run under Apptainer: replace %s with volumes", name)
		}
	}
	skipped := append(splitList(e.get("APPTAINER_NO_MOUNT")), "/etc/hosts", "/etc/localtime")
	if slices.ContainsFunc([]string{"APPTAINER_CONTAIN", "APPTAINER_CONTAINALL", "APPTAINER_COMPAT"}, e.isTrue) {
		skipped = append(skipped, "bind-paths", "tmp")
	}
	path, config := e.readConfig()
	if mountHostFS.MatchString(config) && !slices.Contains(skipped, "hostfs") {
		return nil, fmt.Errorf("images no longer run under Apptainer: replace mount hostfs in %s with volumes, or set APPTAINER_NO_MOUNT=hostfs", path)
	}
	for _, line := range bindPath.FindAllStringSubmatch(config, -1) {
		binds = append(binds, parseBinds(line[1])...)
	}
	binds = slices.DeleteFunc(binds, func(b container.Bind) bool {
		return slices.Contains(skipped, "bind-paths") || slices.Contains(skipped, b.Target) || slices.Contains(skipped, b.Target+"/")
	})
	if withHostTemp && !slices.Contains(skipped, "tmp") {
		binds = append(binds, parseBinds(hostTempDirs...)...)
	}
	return append(binds, parseBinds(e.get("APPTAINER_BIND"), e.get("APPTAINER_BINDPATH"))...), nil
}

// readConfig returns the node's apptainer.conf, if it has one.
func (e apptainerEnv) readConfig() (path, text string) {
	const name = "/etc/apptainer/apptainer.conf"
	program, _ := exec.LookPath("apptainer")
	program, _ = filepath.EvalSymlinks(program)
	for _, path := range []string{e.get("APPTAINER_CONFIG_FILE"), filepath.Join("/", program, "../..", name), name} {
		if text, err := os.ReadFile(path); err == nil {
			return path, string(text)
		}
	}
	return "", ""
}

func parseBinds(lists ...string) (binds []container.Bind) {
	for _, text := range splitList(strings.Join(lists, ",")) {
		if m := lane.ParseBind(text); m.Source != "" {
			binds = append(binds, container.Bind{Source: m.Source, Target: filepath.Clean(cmp.Or(m.Target, m.Source)), ReadOnly: m.ReadOnly})
		}
	}
	return binds
}

func splitList(list string) []string { return listSeparator.Split(strings.TrimSpace(list), -1) }

package devcluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-version"
)

const versionTimeout = time.Minute

// pluginDir is where an installation has its plugins, relative to its bin directory.
const pluginDir = "../lib/gangd/plugins"

// programs maps a program's name to its absolute path.
type programs map[string]string

// dependencies are the programs that users install themselves.
var dependencies = []struct{ name, minimum string }{{"nomad", "1.6"}, {"consul", "1.14"}}

// These programs are installed with gangd.
var (
	plugins    = []string{"gangd-device", "gangd-driver"}
	companions = append([]string{"gangd-ddim"}, plugins...)
)

var versionLine = regexp.MustCompile(`(?m)^\w+ v(\d+\.\d+\.\d+)`)

// findPrograms locates the programs that a cluster needs. Its error lists all missing ones. self is the path of the
// gangd binary.
func findPrograms(ctx context.Context, self string) (programs, error) {
	found := programs{"gangd": self}
	bin := filepath.Dir(self)
	var errs []error
	for _, d := range dependencies {
		path, err := findDependency(ctx, d.name, d.minimum, bin)
		if err != nil {
			errs = append(errs, fmt.Errorf("%w: install version %s or newer from https://developer.hashicorp.com/%s/install", err, d.minimum, d.name))
		}
		found[d.name] = path
	}
	lib := filepath.Join(bin, pluginDir)
	installedLib := cmp.Or(installedPluginDir(), lib)
	searched := strings.Join(slices.Compact([]string{bin, lib, installedLib}), ", ")
	for _, name := range companions {
		found[name] = firstExecutable(filepath.Join(lib, name), filepath.Join(bin, name), name, filepath.Join(installedLib, name))
		if found[name] == "" {
			errs = append(errs, fmt.Errorf("%s is not in %s or PATH: install the complete gangd package", name, searched))
		}
	}
	return found, errors.Join(errs...)
}

// installedPluginDir returns the plugin directory of a complete installation on PATH, or "" if there is none. The
// wheel's gangd needs it, because it comes alone.
func installedPluginDir() string {
	link, err := exec.LookPath("gangd-ddim")
	if err != nil {
		return ""
	}
	runner, err := filepath.EvalSymlinks(link)
	if err != nil {
		return ""
	}
	return filepath.Join(filepath.Dir(runner), pluginDir)
}

// findDependency searches PATH and then bin, where `make tools` installs programs. It also checks the version.
func findDependency(ctx context.Context, name, minimum, bin string) (string, error) {
	path := firstExecutable(name, filepath.Join(bin, name))
	if path == "" {
		return "", fmt.Errorf("%s is not on PATH", name)
	}
	ctx, cancel := context.WithTimeout(ctx, versionTimeout)
	defer cancel()
	out, err := exec.CommandContext(ctx, path, "version").Output()
	if err != nil {
		return "", fmt.Errorf("%s version: %w", path, err)
	}
	match := versionLine.FindSubmatch(out)
	if match == nil {
		return "", fmt.Errorf("%s reports no version", path)
	}
	if v, err := version.NewVersion(string(match[1])); err != nil || v.LessThan(version.Must(version.NewVersion(minimum))) {
		return "", fmt.Errorf("%s is version %s", path, match[1])
	}
	return path, nil
}

func firstExecutable(candidates ...string) string {
	for _, candidate := range candidates {
		if path, err := exec.LookPath(candidate); err == nil {
			return path
		}
	}
	return ""
}

// link creates links to the programs in the cluster's bin directory. The plugins get a separate directory, because
// Nomad runs everything in plugin_dir.
func (p programs) link(dir string) error {
	for name, path := range p {
		subdir := "bin"
		if slices.Contains(plugins, name) {
			subdir = "plugins"
		}
		if err := os.Symlink(path, filepath.Join(dir, subdir, name)); err != nil {
			return err
		}
	}
	return nil
}

package container

import (
	"os"
	"path/filepath"
	"strings"
)

// The files that NCCL reads by default.
const (
	NCCLConfigFile   = "/etc/nccl.conf"
	NCCLTopologyFile = "/var/run/nvidia-topologyd/virtualTopology.xml"
)

// ncclConfig is the part of the host's NCCL configuration that also applies to containers. Virtual machines describe
// their real PCI topology there.
type ncclConfig struct {
	settings []string // NAME=VALUE
	files    []string
}

// findNCCLConfig reads the host's NCCL configuration. It parses like NCCL's setEnvFile, which supports neither quotes
// nor spaces around a name.
func findNCCLConfig() ncclConfig {
	c := ncclConfig{files: []string{NCCLTopologyFile}}
	content, _ := os.ReadFile(NCCLConfigFile) // NCCL also ignores an unreadable file
	for line := range strings.Lines(string(content)) {
		line = strings.TrimRight(line, "\r\n")
		name, value, isSetting := strings.Cut(line, "=")
		if !isSetting || strings.HasPrefix(name, "#") || selectsPlugin(name) {
			continue
		}
		c.settings = append(c.settings, line)
		if namesInputFile(name) && filepath.IsAbs(value) {
			c.files = append(c.files, value)
		}
	}
	return c
}

// selectsPlugin reports whether a setting refers to the host's libraries. In an image, such a setting would make NCCL
// fail, or ignore the image's own plugins.
func selectsPlugin(name string) bool {
	return name == "NCCL_NET" || strings.HasSuffix(name, "_PLUGIN")
}

func namesInputFile(name string) bool {
	isOutput := name == "NCCL_DEBUG_FILE" || strings.HasSuffix(name, "_DUMP_FILE")
	return strings.HasSuffix(name, "_FILE") && !isOutput
}

func (c ncclConfig) binds() (binds []Bind) {
	for _, path := range c.files {
		if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() {
			binds = append(binds, Bind{Source: path, Target: path, ReadOnly: true})
		}
	}
	return binds
}

// install appends the host's settings to the image's. The image's settings take precedence, because NCCL uses the
// first value of a variable.
func (c ncclConfig) install() error {
	if len(c.settings) == 0 {
		return nil
	}
	return appendLines(NCCLConfigFile, "# From the host:\n"+strings.Join(c.settings, "\n"))
}

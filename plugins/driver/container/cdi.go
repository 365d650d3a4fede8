package container

import (
	"fmt"
	"io"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/NVIDIA/go-nvml/pkg/nvml"
	"github.com/NVIDIA/nvidia-container-toolkit/pkg/lookup"
	"github.com/NVIDIA/nvidia-container-toolkit/pkg/nvcdi"
	"github.com/sirupsen/logrus"
)

// mpsPipes is the default path of the MPS daemon's pipes, which no container gets. The daemon runs outside the lane's
// device filter, and any user of the host can create this path.
const mpsPipes = "/tmp/nvidia-mps"

// versionedCUDA matches the file name of a driver's libcuda, but not that of the CUDA toolkit's stub.
var versionedCUDA = regexp.MustCompile(`^libcuda\.so\.(\d{3,}\.[\d.]+)$`)

// systemLibraryDirs are the distributions' directories for 64-bit libraries.
var systemLibraryDirs = []string{"/usr/lib64", "/usr/lib/x86_64-linux-gnu", "/usr/lib/aarch64-linux-gnu"}

// cdiEdits is the part of NVIDIA's Container Device Interface (CDI) specification that gangd applies.
//
// It leaves out the device nodes and their hooks, because a container has the lane's /dev and device filter. The
// hooks are commands of nvidia-cdi-hook, which hosts need not have, so driver.install does the work of the others.
type cdiEdits struct {
	binds []Bind
	links []symlink
}

// newLibraryLocator returns the NVIDIA Container Toolkit's search for the host's libraries. It also silences the
// toolkit, which logs to stderr, where the keeper expects Main's response.
func newLibraryLocator() lookup.Locator {
	logrus.SetOutput(io.Discard)
	return lookup.NewLibraryLocator()
}

// installedCUDA returns the path and version of the libcuda that the host's programs load, or "" if there is none.
// Files of other versions may be left over from an upgrade.
func installedCUDA(libraries lookup.Locator) (path, version string) {
	paths, _ := libraries.Locate("libcuda.so.1") // an error means that there is none
	for _, path := range paths {
		if match := versionedCUDA.FindStringSubmatch(filepath.Base(path)); match != nil {
			return path, match[1]
		}
	}
	return "", ""
}

// discoverEdits asks the NVIDIA Container Toolkit what a container needs from the driver whose libcuda is at cudaPath.
func discoverEdits(cudaPath, version string) (cdiEdits, error) {
	toolkit, err := nvcdi.New(
		nvcdi.WithMode(nvcdi.ModeNvml),
		nvcdi.WithNvmlLib(versionOnlyNVML{version: version}),
		// The default search misses libcuda if a system directory has only the rest of the driver, as with Debian's
		// Tesla packages. It also resolves the whole linker cache several times.
		nvcdi.WithLibrarySearchPaths(append([]string{filepath.Dir(cudaPath)}, systemLibraryDirs...)),
		nvcdi.WithFeatureFlags(nvcdi.FeatureDisableNvsandboxUtils),
	)
	if err != nil {
		return cdiEdits{}, err
	}
	common, err := toolkit.GetCommonEdits()
	if err != nil {
		return cdiEdits{}, err
	}
	var edits cdiEdits
	for _, m := range common.Mounts {
		if m.HostPath != mpsPipes {
			edits.binds = append(edits.binds, Bind{Source: m.HostPath, Target: mountTarget(m.HostPath, m.ContainerPath), ReadOnly: true})
		}
	}
	if !slices.ContainsFunc(edits.binds, func(b Bind) bool { return b.Source == cudaPath }) {
		return cdiEdits{}, fmt.Errorf("the NVIDIA Container Toolkit's library did not select %s", cudaPath)
	}
	for _, hook := range common.Hooks {
		if slices.Contains(hook.Args, string(nvcdi.CreateSymlinksHook)) {
			edits.links = append(edits.links, parseLinks(hook.Args)...)
		}
	}
	return edits, nil
}

// mountTarget returns a file's path in a container. That is the toolkit's choice, except where images rely on another.
func mountTarget(hostPath, toolkitPath string) string {
	name := filepath.Base(toolkitPath)
	switch {
	case strings.HasPrefix(toolkitPath, "/etc/vulkan/"):
		// VK_ICD_FILENAMES may name the host's path. An image's own manifest there must also be covered, or Vulkan
		// would list each GPU twice.
		return hostPath
	case strings.HasPrefix(name, "nvidia-") && filepath.Ext(name) == "": // a program, such as nvidia-smi
		return filepath.Join("/usr/bin", name)
	}
	return toolkitPath
}

// parseLinks parses the arguments of the hook create-symlinks, which has "--link TARGET::PATH" for each link.
func parseLinks(args []string) (links []symlink) {
	for _, arg := range args {
		if target, path, isLink := strings.Cut(arg, "::"); isLink {
			links = append(links, symlink{path: path, target: target})
		}
	}
	return links
}

// versionOnlyNVML answers the only question that the toolkit has for NVML when it looks for files. The real library
// would attach to the GPUs for each container, which is slow, and can hang on a faulty GPU.
type versionOnlyNVML struct {
	nvml.Interface
	version string
}

func (versionOnlyNVML) Init() nvml.Return     { return nvml.SUCCESS }
func (versionOnlyNVML) Shutdown() nvml.Return { return nvml.SUCCESS }

func (n versionOnlyNVML) SystemGetDriverVersion() (string, nvml.Return) {
	return n.version, nvml.SUCCESS
}

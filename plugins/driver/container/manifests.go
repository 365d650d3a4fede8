package container

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
)

// manifestPatterns match the files by which the loaders of EGL, Vulkan and OpenCL find the host's driver.
var manifestPatterns = []string{
	"/usr/share/glvnd/egl_vendor.d/*nvidia*.json",
	"/usr/share/egl/egl_external_platform.d/*nvidia*.json",
	"/usr/share/vulkan/*.d/nvidia*.json",
	"/etc/vulkan/*.d/nvidia*.json",
	"/etc/OpenCL/vendors/nvidia*.icd",
}

// libraryPaths returns the libraries that a manifest names by path. Other libraries are found through the linker's cache.
func libraryPaths(manifest string) (paths []string) {
	for _, name := range libraryNames(manifest) {
		if filepath.IsAbs(name) {
			paths = append(paths, name)
		} else if strings.Contains(name, "/") {
			paths = append(paths, filepath.Join(filepath.Dir(manifest), name))
		}
	}
	return paths
}

func libraryNames(manifest string) []string {
	content, _ := os.ReadFile(manifest) // the loaders also skip what they cannot read or parse
	if filepath.Ext(manifest) == ".icd" {
		return strings.Fields(string(content))
	}
	type entry struct {
		Library string `json:"library_path"`
	}
	var parsed struct {
		ICD, Layer entry
		Layers     []entry
	}
	_ = json.Unmarshal(content, &parsed)
	names := []string{parsed.ICD.Library, parsed.Layer.Library}
	for _, layer := range parsed.Layers {
		names = append(names, layer.Library)
	}
	return names
}

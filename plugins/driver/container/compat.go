package container

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/Masterminds/semver/v3"
	"github.com/NVIDIA/nvidia-container-toolkit/cmd/nvidia-cdi-hook/cudacompat"
)

// The locations of CUDA's forward compatibility libraries in an image.
const (
	compatDir = "/usr/local/cuda/compat"
	// NGC's images keep them in ngcCompatDir, and have ngcCompatLink in their LD_LIBRARY_PATH.
	ngcCompatDir  = compatDir + "/lib.real"
	ngcCompatLink = compatDir + "/lib"
)

var geForce = regexp.MustCompile(`(?m)^Model:.*GeForce`)

// linkNGCCompat imitates the startup script of NGC's images, which runs only with a shell.
//
// That script deletes the link, and creates it again if the library really works. The linker's cache must therefore
// not list the library, or it would stay in use after the script has rejected it.
func linkNGCCompat(hostVersion string) error {
	if !prefersCompat(ngcCompatDir, hostVersion) {
		return nil
	}
	return symlink{path: ngcCompatLink, target: ngcCompatDir}.createIfMissing()
}

// preferredCompatLibraries returns the names, such as "libcuda", of the image's libraries that replace the host's.
func preferredCompatLibraries(hostVersion string) map[string]bool {
	names := make(map[string]bool)
	for _, dir := range []string{compatDir, ngcCompatDir} {
		if !prefersCompat(dir, hostVersion) {
			continue
		}
		paths, _ := filepath.Glob(dir + "/lib*.so*")
		for _, path := range paths {
			names[libraryName(path)] = true
		}
	}
	return names
}

// prefersCompat reports whether to use the compatibility library in dir. The NVIDIA Container Toolkit decides
// that from the drivers that the library's header lists. A library without a readable header must be from a later
// branch than the host's driver, as in the toolkit's hook enable-cuda-compat.
func prefersCompat(dir, hostVersion string) bool {
	paths, _ := filepath.Glob(dir + "/libcuda.so.*.*")
	if len(paths) != 1 || hasGeForce() {
		return false
	}
	host, hostErr := semver.NewVersion(hostVersion)
	compat, compatErr := semver.NewVersion(strings.TrimPrefix(filepath.Base(paths[0]), "libcuda.so."))
	if hostErr != nil || compatErr != nil {
		return false
	}
	library, err := os.Open(paths[0])
	if err != nil {
		return false
	}
	defer library.Close()
	if header, _ := cudacompat.GetCUDACompatElfHeaderFromReader(library); header != nil {
		return header.UseCompat(compat, host, nil)
	}
	return compat.Major() > host.Major()
}

// hasGeForce reports whether the host has a GeForce GPU, on which the compatibility library always fails with CUDA error 804.
func hasGeForce() bool {
	paths, _ := filepath.Glob("/proc/driver/nvidia/gpus/*/information")
	return slices.ContainsFunc(paths, func(path string) bool {
		information, _ := os.ReadFile(path)
		return geForce.Match(information)
	})
}

package container

import (
	"bytes"
	"debug/elf"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/hashicorp/go-version"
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
	err := os.Symlink(ngcCompatDir, ngcCompatLink)
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	return err
}

// prefersCompat reports whether to use the compatibility library in dir, by the rule of the NVIDIA Container
// Toolkit's hook enable-cuda-compat. The library must be newer than the host's driver, and list that driver's branch.
// A library without such a list must be from a later branch.
func prefersCompat(dir, hostVersion string) bool {
	paths, _ := filepath.Glob(dir + "/libcuda.so.*.*")
	if len(paths) != 1 || hasGeForce() {
		return false
	}
	host, hostErr := version.NewVersion(hostVersion)
	compat, compatErr := version.NewVersion(strings.TrimPrefix(filepath.Base(paths[0]), "libcuda.so."))
	if hostErr != nil || compatErr != nil {
		return false
	}
	if branches, listed := compatibleBranches(paths[0]); listed {
		return slices.Contains(branches, host.Segments()[0]) && compat.GreaterThan(host)
	}
	return compat.Segments()[0] > host.Segments()[0]
}

// hasGeForce reports whether the host has a GeForce GPU, on which the compatibility library always fails with CUDA error 804.
func hasGeForce() bool {
	paths, _ := filepath.Glob("/proc/driver/nvidia/gpus/*/information")
	return slices.ContainsFunc(paths, func(path string) bool {
		information, _ := os.ReadFile(path)
		return geForce.Match(information)
	})
}

// compatibleBranches returns the driver branches that a compatibility library lists, as JSON in an ELF note.
func compatibleBranches(path string) (branches []int, listed bool) {
	library, err := elf.Open(path)
	if err != nil {
		return nil, false
	}
	defer library.Close()
	section := library.Section(".note.cuda.fwd_compatibility")
	if section == nil {
		return nil, false
	}
	data, _ := section.Data()
	_, description, _ := bytes.Cut(data, []byte("NVIDIA Corporation"))
	var note struct{ Driver []int }
	err = json.Unmarshal(bytes.Trim(description, "\x00"), &note)
	return note.Driver, err == nil
}

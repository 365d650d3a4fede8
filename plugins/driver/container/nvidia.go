package container

import (
	"cmp"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// Paths in a container.
const (
	// DriverDir holds the libraries of the host's NVIDIA driver.
	DriverDir = "/run/gangd-driver/lib"
	// fallbackDir holds the host's vendor-neutral libraries. The image's own libraries take precedence.
	fallbackDir  = "/run/gangd-driver/fallback"
	hostLdconfig = "/run/gangd-driver/ldconfig"
)

// vendorNeutral lists the libraries that Apptainer adds to a container, and the NVIDIA Container Toolkit does not.
var vendorNeutral = []string{
	"libEGL.so.1", "libGL.so.1", "libGLdispatch.so.0", "libGLESv1_CM.so.1", "libGLESv2.so.2", "libGLX.so.0", "libOpenCL.so.1", "libOpenGL.so.0",
}

// driver holds what a container gets of the host's NVIDIA driver. The NVIDIA Container Toolkit chooses the files.
//
// The libraries are mounted in DriverDir, and the paths that the toolkit chose are links to them. The linker can
// then prefer the driver to an image's stale copy of it, without any change to the order of the image's directories.
type driver struct {
	version string // empty without a driver
	binds   []Bind
	links   []symlink
}

// findDriver finds the driver that is installed now. withFallback adds the vendor-neutral libraries, on which images
// that ran under Apptainer may rely.
func findDriver(withFallback bool) (driver, error) {
	libraries := newLibraryLocator()
	cudaPath, version := installedCUDA(libraries)
	d := driver{version: version}
	if d.version != "" {
		edits, err := discoverEdits(cudaPath, d.version)
		if err != nil {
			return driver{}, fmt.Errorf("find the files of NVIDIA driver %s: %w", d.version, err)
		}
		d.add(edits)
	}
	if withFallback {
		for _, name := range vendorNeutral {
			if paths, err := libraries.Locate(name); err == nil {
				d.binds = append(d.binds, Bind{Source: paths[0], Target: filepath.Join(fallbackDir, name), ReadOnly: true})
			}
		}
	}
	if len(d.binds) > 0 {
		d.binds = append(d.binds, Bind{Source: findLdconfig(), Target: hostLdconfig, ReadOnly: true})
	}
	return d, nil
}

// add adds the toolkit's files and links, and moves the libraries among them to DriverDir.
func (d *driver) add(edits cdiEdits) {
	for _, b := range edits.binds {
		if isLibrary(b.Target) {
			d.links = append(d.links, symlink{path: b.Target, target: inDriverDir(b.Target)})
			b.Target = inDriverDir(b.Target)
		}
		d.binds = append(d.binds, b)
	}
	for _, link := range edits.links {
		d.links = append(d.links, link)
		if isLibrary(link.path) {
			d.links = append(d.links, symlink{path: inDriverDir(link.path), target: filepath.Base(link.target)})
		}
	}
}

func isLibrary(path string) bool {
	matches, _ := filepath.Match("lib*.so*", filepath.Base(path)) // the pattern is valid
	return matches
}

// libraryName returns a library's file name without ".so" and the version.
func libraryName(path string) string {
	name, _, _ := strings.Cut(filepath.Base(path), ".so")
	return name
}

func inDriverDir(path string) string { return filepath.Join(DriverDir, filepath.Base(path)) }

func findLdconfig() string {
	const ldconfig = "/sbin/ldconfig"
	if exists(ldconfig + ".real") { // Ubuntu wraps the static program in a script
		return ldconfig + ".real"
	}
	return ldconfig
}

// install does the work of the toolkit's hooks create-symlinks, enable-cuda-compat and update-ldcache, once the binds
// are mounted.
func (d driver) install() error {
	_, err := makeDir(DriverDir)
	if err != nil || len(d.binds) == 0 {
		return err
	}
	compatLibraries := preferredCompatLibraries(d.version)
	var replaced []string // paths that would win over a compatibility library if LD_LIBRARY_PATH had their directory
	for _, link := range d.links {
		if filepath.Dir(link.path) != DriverDir && compatLibraries[libraryName(link.path)] {
			replaced = append(replaced, link.path)
			continue
		}
		if err := link.create(); err != nil {
			return fmt.Errorf("link the NVIDIA driver's %s: %w", link.path, err)
		}
	}
	preferredDirs := []string{DriverDir}
	if prefersCompat(compatDir, d.version) {
		preferredDirs = []string{compatDir, DriverDir}
	}
	if err := updateLinkerCache(preferredDirs); err != nil {
		return err
	}
	for _, path := range replaced { // the image may have a stale library there, for which ldconfig creates a link
		if _, err := clearPath(path); err != nil {
			return fmt.Errorf("remove the image's %s: %w", path, err)
		}
	}
	if d.version != "" {
		linkForCompilers(filepath.Join(preferredDirs[0], "libcuda.so.1"))
	}
	return linkNGCCompat(d.version)
}

// linkForCompilers adds libcuda.so to the image's system directories, where "cc -lcuda" looks for it.
func linkForCompilers(cudaPath string) {
	for _, dir := range systemLibraryDirs {
		// An image has only some of the directories, and may have a libcuda.so of its own.
		_ = symlink{path: filepath.Join(dir, "libcuda.so"), target: cudaPath}.createIfMissing()
	}
}

// updateLinkerCache rebuilds the container's linker cache, with preferredDirs before the image's directories.
func updateLinkerCache(preferredDirs []string) error {
	// The host's ldconfig knows only its own distribution's default directories.
	multiarchDirs, _ := filepath.Glob("/usr/lib/*-linux-gnu")
	config := slices.Concat(preferredDirs, []string{"include /etc/ld.so.conf"}, multiarchDirs, []string{"/lib64", "/usr/lib64", "/lib", "/usr/lib", fallbackDir})
	cache, err := clearPath("/etc/ld.so.cache")
	if err != nil {
		return err
	}
	err = cmp.Or(
		writeLines(hostLdconfig+".conf", config),
		writeLines("/etc/ld.so.conf.d/00-gangd.conf", preferredDirs), // for the image's ldconfig, which package managers run
	)
	if err != nil {
		return err
	}
	cmd := exec.Command(hostLdconfig, "-f", hostLdconfig+".conf", "-C", cache)
	cmd.SysProcAttr = &syscall.SysProcAttr{AmbientCaps: []uintptr{unix.CAP_DAC_OVERRIDE}}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("ldconfig: %v: %.500s", err, out)
	}
	return nil
}

func writeLines(path string, lines []string) error {
	return replaceFile(path, strings.Join(lines, "\n")+"\n")
}

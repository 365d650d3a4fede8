package container

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/plugins/driver/process"
)

// Paths in a container.
const (
	// DriverDir holds the libraries of the host's NVIDIA driver.
	DriverDir = "/run/gangd-driver/lib"
	// fallbackDir holds the host's vendor-neutral libraries. The image's own libraries take precedence.
	fallbackDir  = "/run/gangd-driver/fallback"
	hostLdconfig = "/run/gangd-driver/ldconfig"
)

var (
	// cacheEntry matches the 64-bit libraries in the output of ldconfig -p.
	cacheEntry = regexp.MustCompile(`(?m)^\s+(\S+) \(libc6,[^)]*64[^)]*\) => (.+)$`)
	// unversionedLibrary matches the driver's libraries whose file names do not contain the driver's version.
	unversionedLibrary = regexp.MustCompile(`^libnvidia-(nvvm70|egl-\w+)\.so\.`)
	vendorNeutral      = regexp.MustCompile(`^lib(EGL|GL|GLdispatch|GLESv1_CM|GLESv2|GLX|OpenCL|OpenGL)\.so\.`)

	driverPrograms = []string{"nvidia-smi", "nvidia-debugdump", "nvidia-cuda-mps-control", "nvidia-cuda-mps-server"}
	driverFiles    = []string{"/usr/share/nvidia/nvoptix.bin", "/run/nvidia-persistenced/socket", "/run/nvidia-fabricmanager/socket"}
)

// driver holds the files of the host's NVIDIA driver that containers need. As in the NVIDIA Container Toolkit, those
// are the libraries in the linker's cache that have the driver's version in their names.
type driver struct {
	ldconfig string
	version  string // empty without a driver
	cuda     string // the host's path of libcuda.so.1
	// libraries maps paths in the container to paths on the host. links maps additional names to those container paths.
	libraries, links map[string]string
}

// findDriver finds the driver in the host's linker cache. withFallback adds the vendor-neutral libraries, on which
// images that ran under Apptainer may rely.
func findDriver(withFallback bool) driver {
	d := driver{ldconfig: "/sbin/ldconfig", libraries: make(map[string]string), links: make(map[string]string)}
	if exists(d.ldconfig + ".real") { // Ubuntu wraps the static program in a script
		d.ldconfig += ".real"
	}
	cache, _ := exec.Command(d.ldconfig, "-p").Output() // without the cache, NVML would not be found either
	paths := make(map[string]string)
	for _, entry := range slices.Backward(cacheEntry.FindAllStringSubmatch(string(cache), -1)) {
		paths[entry[1]] = entry[2]
	}
	d.cuda = paths["libcuda.so.1"]
	if file, err := filepath.EvalSymlinks(d.cuda); err == nil && d.cuda != "" {
		d.version = strings.TrimPrefix(filepath.Base(file), "libcuda.so.")
		paths["libcuda.so"] = file // not the stub of a CUDA installation
	}
	for name, path := range paths {
		file, err := filepath.EvalSymlinks(path)
		dir := DriverDir
		switch {
		case err != nil:
			continue
		case withFallback && vendorNeutral.MatchString(name):
			dir = fallbackDir
		case strings.HasPrefix(name, "libcuda.so") && d.version != "", unversionedLibrary.MatchString(name):
		case !strings.Contains(d.version, ".") || !strings.HasSuffix(file, ".so."+d.version):
			continue
		}
		d.libraries[filepath.Join(dir, filepath.Base(file))] = file
		if name != filepath.Base(file) {
			d.links[filepath.Join(dir, name)] = filepath.Base(file)
		}
	}
	return d
}

func (d driver) binds() (binds []Bind) {
	add := func(source, target string) {
		if exists(source) {
			binds = append(binds, Bind{Source: source, Target: target, ReadOnly: true})
		}
	}
	add(d.ldconfig, hostLdconfig)
	for target, source := range d.libraries {
		add(source, target)
	}
	for _, name := range driverPrograms {
		if path, err := process.LookPath(name, "", "/"); err == nil {
			add(path, "/usr/bin/"+name)
		}
	}
	for _, path := range slices.Concat(driverFiles, d.manifestFiles()) {
		add(path, path)
	}
	return binds
}

// manifestFiles returns the host's manifests, and the driver's libraries that they name by path.
func (d driver) manifestFiles() (files []string) {
	libraries := slices.Collect(maps.Values(d.libraries))
	for _, pattern := range manifestPatterns {
		manifests, _ := filepath.Glob(pattern)
		for _, manifest := range manifests {
			files = append(files, manifest)
			for _, path := range libraryPaths(manifest) {
				if file, _ := filepath.EvalSymlinks(path); slices.Contains(libraries, file) { // skips 32-bit libraries
					files = append(files, path)
				}
			}
		}
	}
	slices.Sort(files)
	return slices.Compact(files)
}

// install updates the container's linker cache, once the binds are mounted.
func (d driver) install() error {
	err := os.MkdirAll(DriverDir, 0o755)
	if len(d.libraries) == 0 {
		return err
	}
	for link, target := range d.links {
		err = cmp.Or(err, os.RemoveAll(link), os.Symlink(target, link))
	}
	preferredDirs := DriverDir + "\n"
	if prefersCompat(compatDir, d.version) {
		preferredDirs = compatDir + "\n" + preferredDirs
	}
	// The host's ldconfig knows only its own distribution's default directories.
	defaults, _ := filepath.Glob("/usr/lib/*-linux-gnu")
	config := preferredDirs + "include /etc/ld.so.conf\n" + strings.Join(append(defaults, "/lib64", "/usr/lib64", "/lib", "/usr/lib", fallbackDir), "\n")
	err = cmp.Or(err, os.RemoveAll("/etc/ld.so.cache"), os.WriteFile(hostLdconfig+".conf", []byte(config), 0o644), os.MkdirAll("/etc/ld.so.conf.d", 0o755),
		os.WriteFile("/etc/ld.so.conf.d/00-gangd.conf", []byte(preferredDirs), 0o644)) // for the image's ldconfig, which package managers run
	if err != nil {
		return err
	}
	cmd := exec.Command(hostLdconfig, "-f", hostLdconfig+".conf", "-C", "/etc/ld.so.cache")
	cmd.SysProcAttr = &syscall.SysProcAttr{AmbientCaps: []uintptr{unix.CAP_DAC_OVERRIDE}}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("ldconfig: %v: %.500s", err, out)
	}
	if d.version != "" { // for cc -lcuda, if the image has the host's layout and no such file
		_ = os.Symlink(DriverDir+"/libcuda.so", filepath.Join(filepath.Dir(d.cuda), "libcuda.so"))
	}
	return linkNGCCompat(d.version)
}

package container

import (
	"strings"
	"testing"
)

// library defines the shell function "library PATH SONAME TEXT [NOTE]", which builds a library that prints TEXT when
// it is loaded.
const library = `library() {
	mkdir -p ${1%/*}
	echo "int puts(const char *); __attribute__((constructor)) static void f(void) { puts(\"$3\"); }" | gcc -xc - -shared -fPIC -Wl,-soname,$2 -o $1
	ln -s ${1##*/} ${1%/*}/$2
	[ -n "$4" ] || return 0
	printf '\023\0\0\0\024\0\0\0\1\0\0\0NVIDIA Corporation\0\0%s' "$4" >note
	objcopy --add-section .note.cuda.fwd_compatibility=note $1
	objcopy --set-section-alignment .note.cuda.fwd_compatibility=4 $1
}
`

// installFakeDriver installs a fake NVIDIA driver of branch 570 on the host, and adds the program load, which opens
// libraries, to the layer "base". The script runs before the linker's cache is built. The files that it creates in
// etc, run and usr appear in /etc, /run and /usr, and those in host appear in /usr/lib64.
func (l lab) installFakeDriver(script string) {
	l.Helper()
	l.runOnHost(library + `
		mkdir -p etc run usr/lib64; ln -s usr/lib64 host
		library host/libcuda.so.570.86.10 libcuda.so.1 host-cuda
		echo 'void *dlopen(char *, int); int puts(const char *); int main(int n, char **a) { while (*++a) dlopen(*a, 2) || puts("none"); }' | gcc -xc - -o base/bin/load -ldl
		` + script + `
		echo $PWD/opt >ld.so.conf; mount -t tmpfs tmpfs /var/cache; ldconfig -X -f ld.so.conf -C $PWD/etc/ld.so.cache; umount /var/cache
		mount -t overlay overlay -o ro,lowerdir=$PWD/etc:/etc /etc
		mount -t overlay overlay -o ro,lowerdir=$PWD/usr:/usr /usr
		mount --bind run /run
		mount -t tmpfs tmpfs /proc/driver`)
	l.Cleanup(func() { l.runOnHost("umount -l /etc /usr /run /proc/driver") })
}

// The expected choices are those of the NVIDIA Container Toolkit 1.20.
func TestDriver_LibraryOrder(t *testing.T) {
	l := newLab(t)
	l.installFakeDriver(`
		library host/libnvidia-ml.so.570.86.10 libnvidia-ml.so.1 host-nvml
		library host/libGLX.so.0.0.0 libGLX.so.0 host-glx
		library own/usr/lib/libGLX.so.0.0.0 libGLX.so.0 own-glx
		library own/usr/lib/libcuda.so.590.1 libcuda.so.1 stale
		compat() { library $1/usr/local/cuda-13/compat/libcuda.so.$2 libcuda.so.1 compat "$3"; ln -s /usr/local/cuda-13 $1/usr/local/cuda; }
		compat newer 580.65.06; compat older 550.54.15; compat same 570.124.06
		compat listed 570.124.06 '{"Driver":[535,570]}'; compat unlisted 580.65.06 '{"Driver":[535,550]}'`)
	for _, c := range []struct {
		layer string
		Config
		want string
	}{
		{"base", Config{}, "host-cuda none"},
		{"base", Config{HostUser: true}, "host-cuda host-glx"},
		{"own", Config{User: "app"}, "host-cuda own-glx"},
		{"own", Config{HostUser: true}, "host-cuda own-glx"},
		{"newer", Config{}, "compat none"},
		{"older", Config{}, "host-cuda none"},
		{"same", Config{}, "host-cuda none"},
		{"listed", Config{}, "compat none"},
		{"unlisted", Config{}, "host-cuda none"},
	} {
		l.requireOutput(l.create(l.open(c.Config, c.layer)), "load libnvidia-ml.so.1 libcuda.so.1 libGLX.so.0; [ -f "+DriverDir+"/libcuda.so ] # "+c.layer,
			"host-nvml "+c.want, "LD_LIBRARY_PATH=/usr/local/nvidia/lib:/usr/local/nvidia/lib64")
	}
}

// NGC's images have compat/lib in LD_LIBRARY_PATH. Their start-up script deletes that link, tries the
// library in lib.real, links to it if that has worked, and leaves a marker.
func TestDriver_NGC(t *testing.T) {
	const (
		searchPath = "LD_LIBRARY_PATH=/usr/local/cuda/compat/lib:/usr/local/nvidia/lib:/usr/local/nvidia/lib64"
		entrypoint = `cd /usr/local/cuda/compat; rm -f lib
			if [ $WORKS = yes ]; then ln -sf $PWD/lib.real lib; fi
			touch .570.86.10.node.checked; load libcuda.so.1`
	)
	l := newLab(t)
	l.installFakeDriver(`cp /bin/ln base/bin
		ngc() {
			library $1/usr/local/cuda-13/compat/lib.real/libcuda.so.$2 libcuda.so.1 compat "$3"
			chmod 777 $1/usr/local/cuda-13/compat; ln -s /usr/local/cuda-13 $1/usr/local/cuda
		}
		ngc newer 580.65.06; ngc older 550.54.15; ngc unlisted 580.65.06 '{"Driver":[535,550]}'
		ngc committed 580.65.06; ln -s lib.real committed/usr/local/cuda-13/compat/lib`)
	for layer, want := range map[string]string{"newer": "compat", "committed": "compat", "older": "host-cuda", "unlisted": "host-cuda"} {
		l.requireOutput(l.create(l.open(Config{}, layer)), "load libcuda.so.1 # "+layer, want, searchPath)
	}
	for _, user := range []Config{{}, {User: "app"}, {HostUser: true}} {
		r := l.open(user, "newer")
		works, fails := l.create(r), l.create(r)
		l.requireOutput(works, entrypoint, "compat", searchPath, "WORKS=yes")
		l.requireOutput(fails, entrypoint, "host-cuda", searchPath, "WORKS=no")
	}
}

// Many images have the system's directory in LD_LIBRARY_PATH, which the linker searches before its cache.
func TestDriver_CompatBeatsTheHostsDirectory(t *testing.T) {
	l := newLab(t)
	l.installFakeDriver(`library host/libnvidia-ml.so.570.86.10 libnvidia-ml.so.1 host-nvml
		library host/libnvidia-nvvm.so.570.86.10 libnvidia-nvvm.so.4 host-nvvm
		for dir in cuda/usr/local/cuda/compat ngc/usr/local/cuda/compat/lib.real; do
			library $dir/libcuda.so.580.65.06 libcuda.so.1 compat
			library $dir/libnvidia-nvvm.so.580.65.06 libnvidia-nvvm.so.4 compat-nvvm
		done
		cp -a cuda stale; library stale/usr/lib64/libcuda.so.470.1 libcuda.so.1 stale`)
	const searchPath = "LD_LIBRARY_PATH=/usr/lib64:/usr/local/cuda/compat/lib"
	for _, layer := range []string{"cuda", "ngc", "stale"} {
		l.requireOutput(l.create(l.open(Config{}, layer)), "load libcuda.so.1 libnvidia-nvvm.so.4 /usr/lib64/libnvidia-ml.so.1 # "+layer,
			"compat compat-nvvm host-nvml", searchPath)
	}
	l.requireOutput(l.create(l.open(Config{}, "cuda")), "load libcuda.so", "compat", searchPath)
}

// "cc -lcuda" searches the image's default directories, and not the linker's cache.
func TestDriver_LinkForCompilers(t *testing.T) {
	l := newLab(t)
	l.installFakeDriver(`rm host/*; library opt/libcuda.so.570.86.10 libcuda.so.1 cuda
		mkdir -p debian/usr/lib/x86_64-linux-gnu rpm/usr/lib64`)
	for layer, dir := range map[string]string{"debian": "/usr/lib/x86_64-linux-gnu", "rpm": "/usr/lib64"} {
		l.requireOutput(l.create(l.open(Config{}, layer)), "load "+dir+"/libcuda.so", "cuda")
	}
}

// While a container is set up, /proc/self/fd has its volumes, which are not read-only yet.
func TestDriver_ImageLinksDoNotReachVolumes(t *testing.T) {
	l := newLab(t)
	l.installFakeDriver(`mkdir -m 777 volume; echo data >volume/file; chmod 666 volume/file
		mkdir -p file/etc/ld.so.conf.d file/run/gangd-driver dir/etc
		ln -s /proc/self/fd/40/file file/etc/ld.so.conf.d/00-gangd.conf
		ln -s /proc/self/fd/40/file file/run/gangd-driver/ldconfig.conf
		ln -s /proc/self/fd/40 dir/etc/ld.so.conf.d`)
	var volumes []Bind
	for range 40 { // one of them gets descriptor 40
		volumes = append(volumes, Bind{Source: l.path("volume"), Target: "/volume", ReadOnly: true})
	}
	for _, layer := range []string{"file", "dir"} {
		l.requireOutput(l.create(l.open(Config{}, layer), volumes...), "ls /volume; cat /volume/file; load libcuda.so.1 # "+layer, "file data host-cuda")
	}
}

// On a GeForce, the compatibility library fails with CUDA's error 804.
func TestDriver_GeForceKeepsTheHostsLibrary(t *testing.T) {
	l := newLab(t)
	l.installFakeDriver(`library cuda/usr/local/cuda/compat/libcuda.so.580.65.06 libcuda.so.1 compat
		library ngc/usr/local/cuda/compat/lib.real/libcuda.so.580.65.06 libcuda.so.1 compat`)
	for model, want := range map[string]string{"NVIDIA GeForce RTX 4090": "host-cuda", "NVIDIA H100 80GB HBM3": "compat"} {
		l.runOnHost(`gpu=/proc/driver/nvidia/gpus/0000:01:00.0; mkdir -p $gpu; printf 'Model: \t\t ` + model + `\nIRQ:   \t\t 150\n' >$gpu/information`)
		for _, layer := range []string{"cuda", "ngc"} {
			l.requireOutput(l.create(l.open(Config{}, layer)), "load libcuda.so.1 # "+layer+" on "+model, want, "LD_LIBRARY_PATH=/usr/local/cuda/compat/lib")
		}
	}
}

// The loaders of Vulkan, EGL and OpenCL pass the name in a manifest to dlopen. NVIDIA's RPM writes an absolute path there.
func TestDriver_Manifests(t *testing.T) {
	l := newLab(t)
	l.installFakeDriver(`cp /bin/sed base/bin; cp --parents $(ldd /bin/sed | grep -o '/[^ ]*\.so[^ ]*') base
		library host/libGLX_nvidia.so.570.86.10 libGLX_nvidia.so.0 vulkan
		library host/libEGL_nvidia.so.570.86.10 libEGL_nvidia.so.0 egl
		library host/libnvidia-present.so.570.86.10 libnvidia-present.so.1 layer
		library host/libnvidia-opencl.so.570.86.10 libnvidia-opencl.so.1 opencl
		mkdir -p usr/share/vulkan/icd.d etc/vulkan/implicit_layer.d usr/share/glvnd/egl_vendor.d etc/OpenCL/vendors
		icd() { echo '{"file_format_version": "1.0.0", "ICD": {"library_path": "'$1'"}}'; }
		icd /usr/lib64/libGLX_nvidia.so.0 >usr/share/vulkan/icd.d/nvidia_icd.json
		icd /usr/lib/missing/libGLX_nvidia.so.0 >usr/share/vulkan/icd.d/nvidia_icd.i686.json
		icd libEGL_nvidia.so.0 >usr/share/glvnd/egl_vendor.d/10_nvidia.json
		echo '{"layers": [{"library_path": "/usr/lib64/libnvidia-present.so.1"}]}' >etc/vulkan/implicit_layer.d/nvidia_layers.json
		echo /usr/lib64/libnvidia-opencl.so.1 >etc/OpenCL/vendors/nvidia.icd`)
	c := l.create(l.open(Config{User: "app"}))
	for manifest, want := range map[string]string{
		"/usr/share/vulkan/icd.d/nvidia_icd.json":         "vulkan",
		"/usr/share/glvnd/egl_vendor.d/10_nvidia.json":    "egl",
		"/etc/vulkan/implicit_layer.d/nvidia_layers.json": "layer",
		"/etc/OpenCL/vendors/nvidia.icd":                  "opencl",
	} {
		l.requireOutput(c, `load $(sed 's/.*library_path": "//; s/".*//' `+manifest+`); true`, want)
	}
	l.requireOutput(c, "denied ls /etc/vulkan/icd.d/*", "") // a second manifest would list each GPU twice
}

// The layouts are those of NVIDIA's RPMs, of Debian's packages, and of an installation that only the linker's cache knows.
func TestFindDriver_HostLayouts(t *testing.T) {
	for name, c := range map[string]struct{ dir, onHost string }{
		"RPM":    {"usr/lib64", "/usr/lib64"},
		"Debian": {"usr/lib/x86_64-linux-gnu/nvidia/current", "/usr/lib/x86_64-linux-gnu/nvidia/current"},
		"cache":  {"opt", "$LAB/opt"},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLab(t)
			l.installFakeDriver(`rm host/*; dir=` + c.dir + `
				library $dir/libcuda.so.570.86.10 libcuda.so.1 cuda
				library $dir/libnvidia-ml.so.570.86.10 libnvidia-ml.so.1 nvml; ln -s libnvidia-ml.so.1 $dir/libnvidia-ml.so
				library $dir/libnvidia-nvvm70.so.4.0 libnvidia-nvvm70.so.4 nvvm
				library $dir/libnvidia-egl-gbm.so.1.1.2 libnvidia-egl-gbm.so.1 egl-gbm
				library $dir/libnvidia-allocator.so.570.86.10 libnvidia-allocator.so.1 allocator
				library $dir/vdpau/libvdpau_nvidia.so.570.86.10 libvdpau_nvidia.so.1 vdpau
				library $dir/libunrelated.so.1.0 libunrelated.so.1 unrelated
				mkdir usr/bin; printf '#!/bin/sh\necho smi' >usr/bin/nvidia-smi; chmod 755 usr/bin/nvidia-smi`)
			l.requireOutput(l.create(l.open(Config{User: "app"})), `dir=`+c.onHost+`
				load libcuda.so libnvidia-ml.so libnvidia-nvvm70.so.4 libnvidia-egl-gbm.so.1 libunrelated.so.1
				load $dir/libcuda.so $dir/gbm/nvidia-drm_gbm.so $dir/vdpau/libvdpau_nvidia.so.1
				/usr/bin/nvidia-smi`,
				"cuda nvml nvvm egl-gbm none cuda allocator vdpau smi", "LAB="+l.dir)
		})
	}
}

// Debian's Tesla packages keep libcuda and NVML in a directory of their own, and other libraries in its parent.
func TestFindDriver_SplitLayout(t *testing.T) {
	l := newLab(t)
	l.installFakeDriver(`rm host/*; dir=usr/lib/x86_64-linux-gnu
		library $dir/nvidia/tesla-470/libcuda.so.470.256.02 libcuda.so.1 cuda
		library $dir/nvidia/tesla-470/libnvidia-ml.so.470.256.02 libnvidia-ml.so.1 nvml
		library $dir/libnvidia-glcore.so.470.256.02 libnvidia-glcore.so.1 glcore
		library usr/lib/i386-linux-gnu/libnvidia-glcore.so.470.256.02 libnvidia-glcore.so.1 i386
		ln -s nvidia/tesla-470/libcuda.so.1 nvidia/tesla-470/libnvidia-ml.so.1 $dir`)
	l.requireOutput(l.create(l.open(Config{})), "load libcuda.so.1 libnvidia-ml.so.1 libnvidia-glcore.so.1", "cuda nvml glcore")
}

// The toolkit reads a directory's name as a pattern, so it misses this libcuda. The job must not fall back to the CPU.
func TestFindDriver_FailsWithoutCUDA(t *testing.T) {
	l := newLab(t)
	l.installFakeDriver(`mkdir 'host/[a]'; mv host/libcuda.so.570.86.10 'host/[a]'; ln -sf '[a]/libcuda.so.570.86.10' host/libcuda.so.1
		library host/libnvidia-ml.so.570.86.10 libnvidia-ml.so.1 nvml`)
	_, err := l.open(Config{}).Create(l.Context(), Spec{Dir: "/", Program: "sh"})
	if err == nil || !strings.Contains(err.Error(), "[a]/libcuda.so.570.86.10") {
		t.Errorf("got %v, want an error that names the library", err)
	}
}

func TestFindDriver_ProgramsAreInUsrBin(t *testing.T) {
	l := newLab(t)
	l.installFakeDriver(`mkdir -p usr/local/bin; printf '#!/bin/sh\necho smi' >usr/local/bin/nvidia-smi; chmod 755 usr/local/bin/nvidia-smi`)
	l.requireOutput(l.create(l.open(Config{})), "/usr/bin/nvidia-smi", "smi")
}

// A container gets the driver that the host's programs would load at its creation, and no file of another version.
func TestFindDriver_Upgrade(t *testing.T) {
	l := newLab(t)
	l.installFakeDriver(`rm host/*
		library opt/libcuda.so.570.86.10 libcuda.so.1 old-cuda
		library opt/libnvidia-ml.so.570.86.10 libnvidia-ml.so.1 old-nvml`)
	r := l.open(Config{})
	before := l.create(r)
	l.runOnHost(library + `rm opt/*.so.1
		library opt/libcuda.so.580.65.06 libcuda.so.1 new-cuda
		library opt/libnvidia-ml.so.580.65.06 libnvidia-ml.so.1 new-nvml`)
	after := l.create(r)
	l.requireOutput(before, "load libcuda.so.1 libnvidia-ml.so.1", "old-cuda old-nvml")
	l.requireOutput(after, "load libcuda.so.1 libnvidia-ml.so.1; denied ls "+DriverDir+"/*.570.*", "new-cuda new-nvml")
}

// The CUDA toolkit's stub is no driver. Its version must not be read as "1", which most libraries have.
func TestFindDriver_StubIsNoDriver(t *testing.T) {
	l := newLab(t)
	l.installFakeDriver("mv host/libcuda.so.570.86.10 host/libcuda.so.1")
	l.requireOutput(l.create(l.open(Config{})), "ls "+DriverDir+"; load libcuda.so.1", "none")
}

func TestFindDriver_SocketsButNoMPS(t *testing.T) {
	l := newLab(t)
	l.installFakeDriver(`mkdir run/nvidia-persistenced run/nvidia-fabricmanager
		touch run/nvidia-persistenced/socket run/nvidia-fabricmanager/socket`)
	// The private /tmp keeps the lab's directory, which may be below it.
	l.runOnHost(`mkdir -p root/tmp root$PWD; touch root/tmp/nvidia-mps; mount --bind . root$PWD; mount --rbind root/tmp /tmp`)
	l.Cleanup(func() { l.runOnHost("umount -l /tmp") })
	l.requireOutput(l.create(l.open(Config{})), "ls /run/nvidia-*/socket; denied ls /tmp/nvidia-mps",
		"/run/nvidia-fabricmanager/socket /run/nvidia-persistenced/socket")
}

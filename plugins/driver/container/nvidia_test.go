package container

import "testing"

// library defines the shell function "library PATH SONAME TEXT [NOTE]", which builds a library that prints TEXT when
// it is loaded.
const library = `library() {
	mkdir -p ${1%/*}
	echo "int puts(const char *); __attribute__((constructor)) static void f(void) { puts(\"$3\"); }" | gcc -xc - -shared -fPIC -Wl,-soname,$2 -o $1
	ln -s ${1##*/} ${1%/*}/$2
	[ -n "$4" ] || return 0
	printf '\023\0\0\0\024\0\0\0\1\0\0\0NVIDIA Corporation\0\0%s' "$4" >note
	objcopy --add-section .note.cuda.fwd_compatibility=note $1
}
`

// installFakeDriver installs a fake NVIDIA driver of branch 570 on the host, and adds the program load, which opens
// libraries, to the layer "base". The script runs before the linker's cache is built. The files that it creates in
// etc and share appear in /etc and /usr/share.
func (l lab) installFakeDriver(script string) {
	l.Helper()
	l.runOnHost(library + `
		library host/libcuda.so.570.86.10 libcuda.so.1 host-cuda
		echo 'void *dlopen(char *, int); int puts(const char *); int main(int n, char **a) { while (*++a) dlopen(*a, 2) || puts("none"); }' | gcc -xc - -o base/bin/load -ldl
		mkdir etc share
		` + script + `
		echo $PWD/host >ld.so.conf; mount -t tmpfs tmpfs /var/cache; ldconfig -X -f ld.so.conf -C $PWD/etc/ld.so.cache; umount /var/cache
		mount -t overlay overlay -o ro,lowerdir=$PWD/etc:/etc /etc
		mount -t overlay overlay -o ro,lowerdir=$PWD/share:/usr/share /usr/share
		mount -t tmpfs tmpfs /proc/driver`)
	l.Cleanup(func() { l.runOnHost("umount -l /etc /usr/share /proc/driver") })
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
		mkdir -p share/vulkan/icd.d etc/vulkan/implicit_layer.d share/glvnd/egl_vendor.d etc/OpenCL/vendors
		icd() { echo '{"file_format_version": "1.0.0", "ICD": {"library_path": "'$1'"}}'; }
		icd $PWD/host/libGLX_nvidia.so.0 >share/vulkan/icd.d/nvidia_icd.x86_64.json
		icd /usr/lib/missing/libGLX_nvidia.so.0 >share/vulkan/icd.d/nvidia_icd.i686.json
		icd libEGL_nvidia.so.0 >share/glvnd/egl_vendor.d/10_nvidia.json
		echo '{"layers": [{"library_path": "'$PWD'/host/libnvidia-present.so.1"}]}' >etc/vulkan/implicit_layer.d/nvidia_layers.json
		echo $PWD/host/libnvidia-opencl.so.1 >etc/OpenCL/vendors/nvidia.icd`)
	c := l.create(l.open(Config{User: "app"}))
	for manifest, want := range map[string]string{
		"/usr/share/vulkan/icd.d/nvidia_icd.x86_64.json":  "vulkan",
		"/usr/share/glvnd/egl_vendor.d/10_nvidia.json":    "egl",
		"/etc/vulkan/implicit_layer.d/nvidia_layers.json": "layer",
		"/etc/OpenCL/vendors/nvidia.icd":                  "opencl",
	} {
		l.requireOutput(c, `load $(sed 's/.*library_path": "//; s/".*//' `+manifest+`); true`, want)
	}
}

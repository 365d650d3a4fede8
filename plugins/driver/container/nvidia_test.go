package container

import "testing"

// library PATH SONAME TEXT [NOTE] builds a library that prints TEXT when it is loaded.
const library = `library() {
	mkdir -p ${1%/*}
	echo "int puts(const char *); __attribute__((constructor)) static void f(void) { puts(\"$3\"); }" | gcc -xc - -shared -fPIC -Wl,-soname,$2 -o $1
	ln -s ${1##*/} ${1%/*}/$2
	[ -n "$4" ] || return 0
	printf '\023\0\0\0\024\0\0\0\1\0\0\0NVIDIA Corporation\0\0%s' "$4" >note
	objcopy --add-section .note.cuda.fwd_compatibility=note $1
}
`

// The expected choices are those of the NVIDIA Container Toolkit 1.20.
func TestDriver_LibraryOrder(t *testing.T) {
	l := newLab(t)
	l.host(library + `
		library host/libcuda.so.570.86.10 libcuda.so.1 host-cuda
		library host/libnvidia-ml.so.570.86.10 libnvidia-ml.so.1 host-nvml
		library host/libGLX.so.0.0.0 libGLX.so.0 host-glx
		echo $PWD/host >ld.so.conf; mount -t tmpfs tmpfs /var/cache; ldconfig -X -f ld.so.conf -C $PWD/ld.so.cache; umount /var/cache
		echo 'void *dlopen(char *, int); int puts(const char *); int main(int n, char **a) { while (*++a) dlopen(*a, 2) || puts("none"); }' | gcc -xc - -o base/bin/load -ldl
		library own/usr/lib/libGLX.so.0.0.0 libGLX.so.0 own-glx
		library own/usr/lib/libcuda.so.590.1 libcuda.so.1 stale
		compat() { library $1/usr/local/cuda-13/compat/libcuda.so.$2 libcuda.so.1 compat "$3"; ln -s /usr/local/cuda-13 $1/usr/local/cuda; }
		compat newer 580.65.06; compat older 550.54.15; compat same 570.124.06
		compat listed 570.124.06 '{"Driver":[535,570]}'; compat unlisted 580.65.06 '{"Driver":[535,550]}'
		mount --bind ld.so.cache /etc/ld.so.cache`)
	defer l.host("umount /etc/ld.so.cache")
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
		l.want(l.create(l.open(c.Config, c.layer)), "load libnvidia-ml.so.1 libcuda.so.1 libGLX.so.0; [ -f "+DriverDir+"/libcuda.so ] # "+c.layer,
			"host-nvml "+c.want, "LD_LIBRARY_PATH=/usr/local/nvidia/lib:/usr/local/nvidia/lib64")
	}
}

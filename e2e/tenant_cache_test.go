package e2e

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/fstest"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/gang"
)

// startWheelIndex serves a package index with the package "greeting". The wheel also has the files in extra. The
// index counts the requests for it.
func startWheelIndex(t testing.TB, extra fstest.MapFS) (url string, wheelRequests *atomic.Int64) {
	const wheelName = "greeting-1.0-py3-none-any.whl"
	var wheel bytes.Buffer
	w := zip.NewWriter(&wheel)
	must(t, w.AddFS(fstest.MapFS{
		"greeting.py":                     {Data: []byte(`TEXT = "hello"`), Mode: 0o644},
		"greeting-1.0.dist-info/METADATA": {Data: []byte("Metadata-Version: 2.1\nName: greeting\nVersion: 1.0\n"), Mode: 0o644},
		"greeting-1.0.dist-info/WHEEL":    {Data: []byte("Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n"), Mode: 0o644},
		"greeting-1.0.dist-info/RECORD":   {Data: []byte("greeting.py,,\n"), Mode: 0o644},
	}))
	must(t, w.AddFS(extra))
	must(t, w.Close())
	files := http.FileServerFS(fstest.MapFS{"greeting/" + wheelName: {Data: wheel.Bytes()}})
	wheelRequests = new(atomic.Int64)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, wheelName) {
			wheelRequests.Add(1)
			w.Header().Set("Cache-Control", "max-age=31536000, immutable") // as PyPI does
		}
		files.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	return server.URL, wheelRequests
}

// testUVReusesPackages runs a project with the real uv on every node, so that each later gang finds a filled cache.
func testUVReusesPackages(t *testing.T, c *testCluster) {
	c.unprivilegedUser()
	c.run("nomad", "job", "run", "-detach", "jobspecs/jobspec/jobspec.nomad.hcl")
	index, wheelRequests := startWheelIndex(t, nil)
	uv, err := os.ReadFile(filepath.Join(filepath.Dir(providePython(t, "uv")), "uv"))
	must(t, err)
	project := fstest.MapFS{
		"uv":             {Data: uv, Mode: 0o755}, // tenants cannot see the tools in /var/tmp
		"pyproject.toml": {Data: []byte("[project]\nname = 'p'\nversion = '1'\nrequires-python = '>=3.9'\ndependencies = ['greeting']\n")},
		"train.py":       {Data: []byte("import greeting, os\nprint(greeting.TEXT, 'is linked:', os.stat(greeting.__file__).st_nlink > 1, greeting.__cached__)\n")},
		"train.sh":       {Data: []byte("./uv sync && .venv/bin/python train.py\n")},
	}
	run := func(e engineer, args ...string) (stderr string) {
		offline := []string{"-env", "UV_DEFAULT_INDEX=" + index, "-env", "UV_PYTHON=/usr/bin/python3", "-env", "UV_PYTHON_DOWNLOADS=never"}
		stdout, stderr := e.requireRun(0, append(offline, args...)...)
		requireSubstrings(t, stdout, "hello is linked: True /run/gangd-cache/cache/")
		return stderr
	}
	e := newEngineer(t, c.tenant("cache-user"), project)
	run(e, "-gpus", "2", "-nodes", "2", "--", "./uv", "run", "train.py")
	wheelRequests.Store(0)

	results := filepath.Join(t.TempDir(), "results")
	stderr := run(e, "-o", results, "--", "./uv", "run", "train.py") + run(e, "--", "sh", "train.sh")
	if n := wheelRequests.Load(); n > 0 || strings.Contains(stderr, "warning") {
		t.Errorf("the later runs made %d requests for the wheel:\n%s", n, stderr)
	}
	if entries, err := filepath.Glob(results + "/[^.]*"); err != nil || len(entries) != 1 || filepath.Base(entries[0]) != "uv.lock" {
		t.Errorf("the output is %v, want only uv.lock: %v", entries, err)
	}

	run(newEngineer(t, c.tenant("cache-stranger"), project), "--", "./uv", "run", "train.py")
	if wheelRequests.Load() == 0 {
		t.Error("another tenant has used the cache")
	}
}

// testCacheInImages shares a cache between a gang without an image and gangs in images.
func testCacheInImages(t *testing.T, c *testCluster) {
	c.unprivilegedUser()
	c.run("nomad", "job", "run", "-detach", "jobspecs/jobspec/jobspec.nomad.hcl")
	origin := startPasswordRegistry(t)
	programs := imageLayer(t, "sh", "cat", "ln")
	var models bytes.Buffer
	w := tar.NewWriter(&models)
	must(t, w.AddFS(fstest.MapFS{"root/.cache/huggingface/model": {Data: []byte("baked"), Mode: 0o644}}))
	must(t, w.Close())
	tenant := c.tenant("cache-image-user")
	tenant.env = append(tenant.env, "GANGD_IMAGE_PASSWORD="+origin.password)
	e := newEngineer(t, tenant, fstest.MapFS{"uv": {Data: []byte("#!/bin/sh\nln $XDG_CACHE_HOME/file .venv/\n"), Mode: 0o755}})
	inImage := func(image, script string, options ...string) string {
		stdout, _ := e.requireRun(0, append(options, "-image", image, "-image-auth", origin.username, "--", "sh", "-ec", script)...)
		return stdout
	}

	e.requireRun(0, "-gpus", "2", "-nodes", "2", "--", "sh", "-ec", `cd $XDG_CACHE_HOME; echo cached >file; echo secret >huggingface/token`)
	results := filepath.Join(t.TempDir(), "results")
	const script = `./uv sync; cat .venv/file; ln -s $XDG_CACHE_HOME/file link; cd $XDG_CACHE_HOME/huggingface; test ! -e token; echo secret >token`
	requireSubstrings(t, inImage(origin.push("team/cache:user", v1.Config{User: "1000"}, programs), script, "-o", results), "cached")
	requireSubstrings(t, c.readFile(results, "link"), "cached")

	const baked = `cat ${HF_HOME:-$XDG_CACHE_HOME/huggingface}/model ${UV_CACHE_DIR%/uv}/file`
	requireSubstrings(t, inImage(origin.push("team/cache:baked", v1.Config{}, programs, models.Bytes()), baked), "bakedcached")

	own := origin.push("team/cache:own", v1.Config{Env: []string{"XDG_CACHE_HOME=/own"}}, programs)
	requireSubstrings(t, inImage(own, `echo "<$XDG_CACHE_HOME>"`), "</own>")

	c.awaitIdle(waitTimeout)
	c.run("gangd", "model", "remove", "-all", "tenant-image:cache-image-user:"+strings.TrimSuffix(own, ":own"))
}

// testCacheYields exceeds the limit of a node's caches, and then fills its disk.
func testCacheYields(t *testing.T, c *testCluster) {
	const node = "client-0"
	c.awaitIdle(waitTimeout) // the mount would hide the files of open lanes
	allocs := filepath.Join(c.dir, node, "data", "alloc")
	must(t, unix.Mount("tmpfs", allocs, "tmpfs", 0, "size=100m,mode=711"))
	t.Cleanup(func() { must(t, unix.Unmount(allocs, unix.MNT_DETACH)) })
	c.run("nomad", "job", "run", "-detach", filepath.Join(c.root, "jobspecs/custom/custom.nomad.hcl"))
	run := func(tenant, script string) {
		id := c.submit(fmt.Sprintf("gang %q {\ntemplate = \"custom\"\ntenant = %[1]q\ngpus = 1\nargs = [\"-ec\", %q]\n}", tenant, script))
		c.awaitState(id, waitTimeout, gang.Succeeded)
	}
	awaitDeletion := func(tenant string) {
		c.eventually(waitTimeout, "the deletion of the cache of "+tenant, func() string {
			caches, _ := filepath.Glob(filepath.Join(allocs, ".gangd-cache", tenant+".*"))
			return strings.Join(caches, " ")
		})
	}

	// The limit is 20 MiB. With less than half of that, the modest cache is the smaller one whenever the sum exceeds
	// it, even if the greedy one is measured while it grows.
	run("modest", `head -c 9M /dev/zero >$XDG_CACHE_HOME/file`)
	run("greedy", `head -c 30M /dev/zero >$XDG_CACHE_HOME/file`)
	awaitDeletion("greedy")
	run("modest", `test -s $XDG_CACHE_HOME/file`)

	// The disk needs 10 MiB free, which it has only without the cache.
	must(t, os.WriteFile(filepath.Join(allocs, "filler"), make([]byte, 84<<20), 0o600))
	awaitDeletion("modest")
	run("modest", `test ! -e $XDG_CACHE_HOME/file`)
	c.awaitIdle(waitTimeout)
}

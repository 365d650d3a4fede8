package transfer

import (
	"cmp"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"syscall"
	"testing"

	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/store/blob/blobtest"
)

const nginxConfig = `
daemon off;
user root root; # ignored unless the test runs as root
pid nginx.pid;
events {}
http {
  access_log off;
  client_body_temp_path body;
  proxy_temp_path proxy;
  fastcgi_temp_path fastcgi;
  uwsgi_temp_path uwsgi;
  scgi_temp_path scgi;
  proxy_cache_path cache keys_zone=weights:1m;
  server {
    listen %s;
    location / { %s }
  }
}`

// cachingLocation returns the nginx location block of the packaged example, changed to proxy the given store.
func cachingLocation(t *testing.T, store string) string {
	example, err := os.ReadFile("../../../../gangd/packaging/examples/weights-cache.nginx.conf")
	must(t, err)
	location := regexp.MustCompile(`location / \{([^}]*)\}`).FindSubmatch(example)
	if location == nil {
		t.Fatal("the example has no location")
	}
	return regexp.MustCompile(`proxy_pass \S+;`).ReplaceAllLiteralString(string(location[1]), "proxy_pass "+store+";")
}

// startNginx hands nginx a socket that already listens, so there is no race for a port.
func startNginx(t *testing.T, location string) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer listener.Close()
	socket, err := listener.(*net.TCPListener).File()
	must(t, err)
	defer socket.Close()
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, "nginx.conf"), fmt.Appendf(nil, nginxConfig, listener.Addr(), location), 0o644))
	path, _ := exec.LookPath("nginx")
	nginx := exec.Command(cmp.Or(path, "/usr/sbin/nginx"), "-p", dir, "-c", "nginx.conf", "-e", "stderr")
	nginx.Env = []string{"NGINX=3;"}
	nginx.ExtraFiles = []*os.File{socket}
	nginx.Stderr = t.Output()
	nginx.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM}
	if err := nginx.Start(); err != nil {
		t.Fatalf("%v: run .tools/packages test", err)
	}
	t.Cleanup(func() {
		nginx.Process.Signal(syscall.SIGTERM)
		nginx.Wait()
	})
	return "http://" + listener.Addr().String()
}

func TestNginx_CachesTheOrigin(t *testing.T) {
	for name, settings := range map[string]func(string) weights.Settings{
		"proxy":  func(url string) weights.Settings { return weights.Settings{Proxy: url} },
		"mirror": func(url string) weights.Settings { return weights.Settings{Mirror: url} },
	} {
		t.Run(name, func(t *testing.T) {
			s3 := blobtest.NewS3(t)
			nodes := []string{"a", "b", "c", "d"}
			bucket, err := url.Parse(s3.URL)
			must(t, err)
			endpoint := bucket.Query().Get("endpoint")
			f := newFleet(t, s3.URL, settings(startNginx(t, cachingLocation(t, endpoint))), nodes...)
			digest, file := f.push("model", twoPieceBytes)
			reads := countReads(s3, func(r *http.Request) {
				if "http://"+r.Host != endpoint || r.URL.Query().Get("X-Amz-SignedHeaders") != "host" {
					t.Errorf("S3 would reject the signature of %s %s", r.Host, r.URL)
				}
			})
			f.fetch(digest, nodes...)
			f.checkContent(digest, file)
			if reads.Load() != 3 {
				t.Errorf("the origin was read %d times for a manifest and two pieces, want 3", reads.Load())
			}
			if address := f.nodes["a"].Report().Address; address != "" {
				t.Errorf("node a serves peers at %s, want no peer server with a proxy", address)
			}
		})
	}
}

func TestNginx_ServesDirectoryStore(t *testing.T) {
	dir := t.TempDir()
	f := newFleet(t, "file://"+dir, weights.Settings{Mirror: startNginx(t, "root "+dir+";")}, "a")
	digest, file := f.push("model", 1000)
	f.blobURL = "file://" + t.TempDir() // an empty directory, as if the store were not mounted on the node
	f.fetch(digest, "a")
	f.checkContent(digest, file)
}

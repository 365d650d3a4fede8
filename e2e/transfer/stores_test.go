package transfer

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/retry"
	"github.com/gangd/gangd/internal/store/blob"
)

var (
	withS3 = flag.Bool("s3", false, "use SeaweedFS instead of a file:// store, and compare with rclone")
	s3Port = flag.Int("s3.port", 6790, "first of the eight ports of SeaweedFS")
)

// store is a blob store, with a separate location for the plain copy.
type store struct {
	*blob.Store
	// plain is a directory, or an rclone bucket.
	plain string
}

func newStore(b *testing.B) store {
	url := "file://" + b.TempDir()
	plain := b.TempDir()
	if *withS3 {
		url = "s3://gangd?region=us-east-1&use_path_style=true&endpoint=" + startSeaweedFS(b)
		plain = ":s3:plain"
		run(b, "rclone", "mkdir", ":s3:gangd")
		run(b, "rclone", "mkdir", plain)
	}
	opened, err := blob.Open(b.Context(), url)
	must(b, err)
	b.Cleanup(func() { opened.Close() })
	return store{opened, plain}
}

// clear deletes gangd's objects below a prefix.
func (s store) clear(b *testing.B, prefix string) {
	keys, err := s.Keys(b.Context(), prefix)
	must(b, err)
	must(b, s.Remove(b.Context(), keys...))
}

func (s store) clearPlain(b *testing.B) {
	if *withS3 {
		run(b, "rclone", "delete", s.plain)
	} else {
		clearDir(b, s.plain)
	}
}

// copyFiles is the plain copy of a directory's content, to or from the store.
func copyFiles(b *testing.B, from, to string) {
	if *withS3 {
		run(b, "rclone", "copy", from, to)
	} else {
		run(b, "cp", "--recursive", "--reflink=never", from+"/.", to)
	}
}

// startSeaweedFS configures the server as the dev cluster does, and returns its URL.
func startSeaweedFS(b *testing.B) string {
	dir, err := os.MkdirTemp("", "seaweedfs") // b.TempDir is too long for a socket
	must(b, err)
	b.Cleanup(func() { os.RemoveAll(dir) })
	must(b, os.Mkdir(filepath.Join(dir, "data"), 0o700))
	template, err := os.ReadFile("../../terraform/dev/templates/seaweedfs.tftpl")
	must(b, err)
	values := []string{"${dir}", dir, "${port}", strconv.Itoa(*s3Port)}
	for n := 1; n < 8; n++ {
		values = append(values, fmt.Sprintf("${port + %d}", n), strconv.Itoa(*s3Port+n))
	}
	options := filepath.Join(dir, "options")
	must(b, os.WriteFile(options, []byte(strings.NewReplacer(values...).Replace(string(template))), 0o600))
	weed, err := exec.Command("../../.tools/conda", "weed").Output()
	must(b, err)

	url := fmt.Sprintf("http://127.0.0.1:%d", *s3Port)
	for name, value := range map[string]string{
		"AWS_ACCESS_KEY_ID":           "test",
		"AWS_SECRET_ACCESS_KEY":       "test",
		"AWS_SESSION_TOKEN":           "",
		"AWS_CA_BUNDLE":               "",
		"AWS_EC2_METADATA_DISABLED":   "true",
		"RCLONE_CONFIG":               os.DevNull,
		"RCLONE_S3_PROVIDER":          "SeaweedFS",
		"RCLONE_S3_ENDPOINT":          url,
		"RCLONE_S3_ACCESS_KEY_ID":     "test",
		"RCLONE_S3_SECRET_ACCESS_KEY": "test",
	} {
		b.Setenv(name, value)
	}
	server := exec.Command(strings.TrimSpace(string(weed)), "-logtostderr", "server", "-options="+options)
	server.Dir = dir
	must(b, server.Start())
	b.Cleanup(func() {
		_ = server.Process.Kill()
		_ = server.Wait()
		for part, offset := range map[string]int{"s3": 1, "master": 3, "volume": 5, "filer": 7} { // SeaweedFS never removes these sockets
			os.Remove(fmt.Sprintf("/tmp/seaweedfs-%s-grpc-%d.sock", part, *s3Port+offset))
		}
	})
	awaitS3(b)
	return url
}

// awaitS3 returns once the server stores objects.
func awaitS3(b *testing.B) {
	deadline := time.Now().Add(2 * time.Minute)
	for {
		output, err := exec.Command("rclone", "copy", "--low-level-retries=1", "doc.go", ":s3:probe").CombinedOutput()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			b.Fatalf("rclone cannot write to SeaweedFS: %v\n%s", err, output)
		}
		must(b, retry.Sleep(b.Context(), 200*time.Millisecond))
	}
}

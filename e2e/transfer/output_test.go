package transfer

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/delivery"
	"github.com/gangd/gangd/internal/store/dirtar"
	"github.com/gangd/gangd/internal/store/pieces"
)

// BenchmarkOutput uploads a directory as a node does, and downloads it as gangd download does.
// The download's CPU time and memory include those of the agent.
func BenchmarkOutput(b *testing.B) {
	b.Run("one_file", func(b *testing.B) { benchmarkOutput(b, 1, scaled(1e9)) })
	b.Run("small_files", func(b *testing.B) { benchmarkOutput(b, scaled(50_000), 4096) })
}

func benchmarkOutput(b *testing.B, count, size int) {
	s := newStore(b)
	source, _ := writeFiles(b, count, size)
	target := b.TempDir()
	var up, down comparison
	for b.Loop() {
		up.plain.measure(b, func() { plainUpload(b, s, source) })
		down.plain.measure(b, func() { plainDownload(b, s, target) })
		s.clearPlain(b)
		clearDir(b, target)

		var archive gang.Artifact
		up.gangd.measure(b, func() { archive = upload(b, s, source) })
		down.gangd.measure(b, func() { download(b, s, archive, target) })
		run(b, "diff", "--recursive", "--brief", source, target)
		s.clear(b, "artifacts/")
		clearDir(b, target)
	}
	up.report(b, "upload")
	down.report(b, "download")
}

// plainUpload uploads a directory with tar. It uses tar for S3 too, where a request for each small file would be far slower.
func plainUpload(b *testing.B, s store, dir string) {
	if *withS3 {
		run(b, "bash", "-c", `set -o pipefail; tar -C "$0" -c . | rclone rcat "$1"`, dir, s.plain+"/output.tar")
	} else {
		run(b, "tar", "-C", dir, "-cf", s.plain+"/output.tar", ".")
	}
}

func plainDownload(b *testing.B, s store, dir string) {
	if *withS3 {
		run(b, "bash", "-c", `set -o pipefail; rclone cat "$1" | tar -C "$0" -x`, dir, s.plain+"/output.tar")
	} else {
		run(b, "tar", "-C", dir, "-xf", s.plain+"/output.tar")
	}
}

func upload(b *testing.B, s store, dir string) gang.Artifact {
	var files dirtar.Listing
	files.Add(b.Context(), dirtar.Source{Root: openRoot(b, dir)})
	archive, err := delivery.PutArchive(b.Context(), s.Store, "render-1", &files)
	must(b, err)
	return archive
}

func download(b *testing.B, s store, archive gang.Artifact, dir string) {
	agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := pieces.Open(r.Context(), s.Store, archive.Key)
		if err != nil {
			b.Error(err)
			return
		}
		defer body.Close()
		rest.SendFile(w, r, hclog.NewNullLogger(), "output", &archive, body)
	}))
	defer agent.Close()
	c, err := client.New(client.Config{Address: agent.URL})
	must(b, err)
	parts := []gang.OutputPart{{Key: archive.Key, SHA256: archive.SHA256, Bytes: archive.Bytes}}
	must(b, dirtar.Merge(openRoot(b, dir), parts, func(p gang.OutputPart, w io.Writer) error {
		return c.DownloadOutputPart(b.Context(), "render-1", client.OutputPart(p), w)
	}))
}

package blob

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"encoding/pem"
	"fmt"
	"hash/crc32"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/store/blob/blobtest"
)

// withMinIOChecks refuses a chunk above 16 MiB, and a part without its checksum.
func withMinIOChecks(server http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))
		crc := base64.StdEncoding.EncodeToString(binary.BigEndian.AppendUint32(nil, crc32.ChecksumIEEE(body)))
		if strings.Contains(r.Header.Get("Content-Encoding"), "aws-chunked") {
			var chunkBytes int
			if _, err := fmt.Fscanf(bytes.NewReader(body), "%x", &chunkBytes); err != nil || chunkBytes > 16<<20 {
				blobtest.Refuse(http.StatusBadRequest, "ChunkTooBig")(server, w, r)
				return
			}
		} else if r.Method == http.MethodPut && r.Header.Get("X-Amz-Checksum-Crc32") != crc {
			blobtest.Refuse(http.StatusBadRequest, "BadDigest")(server, w, r)
			return
		}
		server.ServeHTTP(w, r)
	}
}

func TestS3Upload_LargePartsOverHTTPS(t *testing.T) {
	server := httptest.NewTLSServer(withMinIOChecks(blobtest.NewS3(t)))
	defer server.Close()
	bundle := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(bundle, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("AWS_CA_BUNDLE", bundle)
	s := openStore(t, "s3://"+blobtest.Bucket+"?region=us-east-1&use_path_style=true&endpoint="+server.URL)

	// One part of the size that a 200 GB file uses, followed by a short part.
	partBytes := partSize(200e9)
	content := randomBytes(int(partBytes) + 1)
	from, err := newSource(bytes.NewReader(content))
	if err != nil {
		t.Fatal(err)
	}
	from.partBytes = partBytes
	if err := from.hash(t.Context(), io.Discard); err != nil {
		t.Fatal(err)
	}
	if err := s.upload(t.Context(), "a/large", &from, ""); err != nil {
		t.Fatal(err)
	}
	if got, err := s.bucket.ReadAll(t.Context(), "a/large"); err != nil || !bytes.Equal(got, content) {
		t.Errorf("stored %d bytes, but read back %d different bytes: %v", len(content), len(got), err)
	}
	roundTrip(t, s, []byte("an object of one part"))
}

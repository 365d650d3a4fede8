package client

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net/http"
	"path/filepath"
	"sync"
)

// PieceBytes is the size of the pieces in which a file is uploaded. Only the last piece may be smaller.
const PieceBytes = 4 << 20

const parallelPieces = 8

// Manifest describes a version whose pieces have been uploaded.
type Manifest struct {
	Files  []ManifestFile `json:"files" jsonschema:"The files of the version"`
	Source string         `json:"source,omitempty" jsonschema:"Where the files came from; not part of the digest"`
}

// ManifestFile is one file of a Manifest.
type ManifestFile struct {
	Path   string   `json:"path" jsonschema:"Relative and slash-separated"`
	Bytes  int64    `json:"bytes" jsonschema:"Size in bytes"`
	Pieces []string `json:"pieces,omitempty" jsonschema:"Hexadecimal SHA-256 of every 4 MiB"`
}

// Piece describes a stored piece.
type Piece struct {
	Bytes int64 `json:"bytes" jsonschema:"Size in bytes"`
}

// PushOptions are optional settings of PushModel.
type PushOptions struct {
	// Revision selects a branch, tag or commit of a Hugging Face cache. The default is main.
	Revision string
	// Repair also uploads the pieces that the registry already has.
	Repair bool
	// Check is called before any upload, with the version's directory and the paths of its files. If it returns an
	// error, the push ends.
	Check func(dir string, paths []string) error
	// Progress is called after each piece, never concurrently.
	Progress func(PushProgress)
}

// PushProgress counts the bytes of a push. Done includes the bytes that did not need an upload.
type PushProgress struct{ Total, Done, Uploaded int64 }

// PushModel stores a directory or a Hugging Face cache snapshot as a version of a model. It
// uploads only missing pieces, so calling it again resumes an interrupted push.
func (c *Client) PushModel(ctx context.Context, name, dir string, opts PushOptions) (ModelVersion, error) {
	source, err := openModelDir(dir, opts.Revision)
	if err != nil {
		return ModelVersion{}, err
	}
	defer source.close()
	files, err := source.list()
	if err != nil {
		return ModelVersion{}, err
	}
	if opts.Check != nil {
		var paths []string
		for _, f := range files {
			paths = append(paths, f.Path)
		}
		if err := opts.Check(filepath.Join(source.root.Name(), source.base), paths); err != nil {
			return ModelVersion{}, err
		}
	}
	// A wrong address should fail now, and not after the retries of the first piece.
	if _, err := c.Registry(ctx); err != nil {
		return ModelVersion{}, err
	}
	p := &push{client: c, source: source, opts: opts}
	if err := p.sendFiles(ctx, files); err != nil {
		return ModelVersion{}, err
	}
	return retryIdempotent(ctx, c, func() (ModelVersion, error) {
		return call[ModelVersion](ctx, c, http.MethodPost, registryPath(name)+"/versions", Manifest{files, source.source})
	})
}

type push struct {
	client *Client
	source *modelDir
	opts   PushOptions

	mu       sync.Mutex
	progress PushProgress
}

// sendFiles reads each file once, and fills in its hashes.
func (p *push) sendFiles(ctx context.Context, files []ManifestFile) error {
	for _, f := range files {
		p.progress.Total += f.Bytes
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var workers sync.WaitGroup
	slots := make(chan struct{}, parallelPieces)
	for _, f := range files {
		for i := 0; i < len(f.Pieces) && ctx.Err() == nil; i++ {
			slots <- struct{}{}
			workers.Go(func() {
				if err := p.sendPiece(ctx, f, i); err != nil {
					fail(fmt.Errorf("push %s: %w", f.Path, err))
				}
				<-slots
			})
		}
	}
	workers.Wait()
	return context.Cause(ctx)
}

func (p *push) sendPiece(ctx context.Context, f ManifestFile, index int) error {
	data, err := p.source.readPiece(f, index)
	if err != nil {
		return err
	}
	f.Pieces[index] = fmt.Sprintf("%x", sha256.Sum256(data))
	uploaded, err := retryIdempotent(ctx, p.client, func() (int64, error) { return p.store(ctx, f.Pieces[index], data) })
	if err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.progress.Done += int64(len(data))
	p.progress.Uploaded += uploaded
	if p.opts.Progress != nil {
		p.opts.Progress(p.progress)
	}
	return nil
}

func (p *push) store(ctx context.Context, sum string, data []byte) (uploaded int64, err error) {
	path := "/v1/registry/pieces/" + sum
	stored, err := call[Piece](ctx, p.client, http.MethodGet, path, nil)
	if err != nil && ErrorCode(err) != CodeNotFound || stored.Bytes == int64(len(data)) && !p.opts.Repair {
		return 0, err
	}
	stored, err = fetch[Piece](ctx, p.client, request{method: http.MethodPut, path: path, contentType: "application/octet-stream", body: data})
	return stored.Bytes, err
}

package blob

import (
	"cmp"
	"context"
	"errors"
	"io"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	gocloud "gocloud.dev/blob"
	"gocloud.dev/gcerrors"
)

// upload creates an object, with retries. It returns errExists if the key is taken.
func (s *Store) upload(ctx context.Context, key string, content *source, contentType string) error {
	var client *s3.Client
	if s.bucket.As(&client) {
		u := s3Upload{store: s, client: client, key: key, content: content}
		return u.run(ctx, contentType)
	}
	return s.mutate(ctx, 0, func(ctx context.Context) error {
		var parts []io.Reader
		for i := range content.sums {
			parts = append(parts, content.part(i))
		}
		gate := readerFunc(func([]byte) (int, error) { return 0, cmp.Or(awaitGate(ctx), io.EOF) })
		return s.backend.create(ctx, key, Metered(ctx, io.MultiReader(append(parts, gate)...)), contentType)
	})
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

// bucketCreator relies on the conditional writes of an object store. It buffers the content.
type bucketCreator struct{ bucket *gocloud.Bucket }

func (c bucketCreator) create(ctx context.Context, key string, content io.Reader, contentType string) error {
	// A writer whose context has ended before Close writes nothing.
	ctx, abandon := context.WithCancel(ctx)
	defer abandon()
	w, err := c.bucket.NewWriter(ctx, key, &gocloud.WriterOptions{ContentType: contentType, IfNotExist: true})
	if err != nil {
		return err
	}
	_, err = io.Copy(w, content)
	if err != nil {
		abandon()
	}
	err = errors.Join(err, w.Close())
	if gcerrors.Code(err) == gcerrors.FailedPrecondition {
		return errExists
	}
	return err
}

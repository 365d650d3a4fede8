package blob

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/aws/smithy-go"
	gocloud "gocloud.dev/blob"
)

// OpenOnce is like Open, but makes a single attempt. It is for callers that have their own retries and timeouts.
func (s *Store) OpenOnce(ctx context.Context, key string) (io.ReadCloser, error) {
	if err := checkKey(key); err != nil {
		return nil, err
	}
	r, err := attempt(ctx, s, 0, func(context.Context) (body, error) { return s.openBody(ctx, key, 0, -1) })
	var apiErr smithy.APIError
	if errors.As(err, &apiErr) { // drop the SDK's request details, which would bury the cause
		return nil, fmt.Errorf("open %s: %w", key, apiErr)
	}
	if err != nil {
		return nil, s.wrapError("open", key, err)
	}
	return r, nil
}

// SignedURL returns a URL with which any HTTP client can read an object. It fails for a file:// store.
func (s *Store) SignedURL(ctx context.Context, key string, lifetime time.Duration) (string, error) {
	if err := checkKey(key); err != nil {
		return "", err
	}
	signed, err := s.bucket.SignedURL(ctx, key, &gocloud.SignedURLOptions{Expiry: lifetime})
	if err != nil {
		return "", s.wrapError("sign a URL for", key, err)
	}
	return signed, nil
}

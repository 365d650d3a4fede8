package blob

import (
	"context"
	"errors"
	"fmt"
	"mime"
	"net/url"
	"strconv"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	gocloud "gocloud.dev/blob"
	"gocloud.dev/blob/s3blob"

	"github.com/gangd/gangd/internal/gang"
)

// minLifetime is the shortest lifetime to which expiring credentials may cut a URL. EC2 offers new credentials at
// least this long before the old ones expire.
const minLifetime = 5 * time.Minute

var errCannotPresign = errors.New("only S3 with credentials supports presigned URLs")

// CanPresign reports whether Presign supports the store at a URL.
func CanPresign(storeURL string) bool {
	u, err := url.Parse(storeURL)
	if err != nil {
		return false
	}
	anonymous, _ := strconv.ParseBool(u.Query().Get("anonymous"))
	return u.Scheme == s3blob.Scheme && !anonymous
}

// Presign returns a URL from which a browser can download an artifact as filename, and the URL's expiry time. The URL
// expires at until, or earlier if the credentials expire first. Presign sends no request to the store.
func (s *Store) Presign(ctx context.Context, a gang.Artifact, filename string, until time.Time) (string, time.Time, error) {
	if err := checkKey(a.Key); err != nil {
		return "", time.Time{}, err
	}
	if s.signer == nil {
		return "", time.Time{}, errCannotPresign
	}
	signer, err := s.signer()
	if err == nil {
		until, err = limitToCredentials(ctx, signer, until)
	}
	if err != nil {
		return "", time.Time{}, s.wrapError("presign", a.Key, err)
	}
	now := time.Now()
	lifetime := until.Sub(now).Truncate(time.Second)
	if lifetime <= 0 { // for a zero lifetime, gocloud would use its default of an hour
		return "", time.Time{}, fmt.Errorf("presign %s: the URL would expire within a second", a.Key)
	}
	signed, err := signer.SignedURL(ctx, a.Key, &gocloud.SignedURLOptions{Expiry: lifetime, BeforeSign: responseHeaders(a, filename)})
	if err != nil {
		return "", time.Time{}, s.wrapError("presign", a.Key, err)
	}
	return signed, now.Truncate(time.Second).Add(lifetime), nil // S3 counts from the whole second
}

// limitToCredentials returns the earlier of until and the expiry of the signer's credentials. S3 rejects a URL once
// the temporary credentials that signed it expire.
func limitToCredentials(ctx context.Context, signer *gocloud.Bucket, until time.Time) (time.Time, error) {
	var client *s3.Client
	if !signer.As(&client) || client.Options().Credentials == nil {
		return until, errCannotPresign
	}
	for refreshed := false; ; refreshed = true {
		credentials, err := client.Options().Credentials.Retrieve(ctx)
		cache, cached := client.Options().Credentials.(*aws.CredentialsCache)
		switch {
		case err != nil || !credentials.CanExpire || credentials.Expires.After(until):
			return until, err
		case time.Until(credentials.Expires) >= minLifetime:
			return credentials.Expires, nil
		case refreshed || !cached:
			return until, fmt.Errorf("the credentials expire within %v, even after a refresh", minLifetime)
		}
		cache.Invalidate() // force a refresh, because the SDK would wait until the credentials expire
	}
}

func responseHeaders(a gang.Artifact, filename string) func(as func(any) bool) error {
	return func(as func(any) bool) error {
		var in *s3.GetObjectInput
		if !as(&in) {
			return errors.New("not an S3 request")
		}
		if a.ContentType != "" {
			in.ResponseContentType = &a.ContentType
		}
		in.ResponseContentDisposition = new(mime.FormatMediaType("inline", map[string]string{"filename": filename}))
		in.ResponseCacheControl = new("private, no-cache") // no max-age, which would start at the download and outlive the URL
		return nil
	}
}

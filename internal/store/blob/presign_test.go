package blob

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob/blobtest"
)

// signedExpiry returns when S3 stops accepting a URL.
func signedExpiry(t *testing.T, signed string) (time.Time, url.Values) {
	t.Helper()
	u, err := url.Parse(signed)
	if err != nil {
		t.Fatal(err)
	}
	from, err := time.Parse("20060102T150405Z", u.Query().Get("X-Amz-Date"))
	if err != nil {
		t.Fatal(err)
	}
	seconds, _ := strconv.Atoi(u.Query().Get("X-Amz-Expires"))
	return from.Add(time.Duration(seconds) * time.Second), u.Query()
}

func TestPresign_Downloads(t *testing.T) {
	server := blobtest.NewS3(t)
	s, err := Open(t.Context(), server.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	a, err := s.PutContent(t.Context(), "results/g/", strings.NewReader("a movie"), ".mp4", "video/mp4")
	if err != nil {
		t.Fatal(err)
	}
	server.Plan("GET", nil)
	server.Plan("HEAD", nil)
	until := time.Now().Add(5 * time.Minute).Truncate(time.Second)
	signed, expires, err := s.Presign(t.Context(), a, "boat.mp4", until)
	if err != nil || server.Planned("GET")+server.Planned("HEAD") != 2 {
		t.Fatalf("signing failed, or sent a request: %v", err)
	}
	actual, query := signedExpiry(t, signed)
	if actual.Before(expires) || until.Sub(expires) > time.Second || expires.After(until) {
		t.Errorf("the requested expiry is %v, Presign returned %v, and the URL expires at %v; want them within a second", until, expires, actual)
	}
	if query.Get("response-content-type") != "video/mp4" || query.Get("response-content-disposition") != "inline; filename=boat.mp4" || query.Get("response-cache-control") != "private, no-cache" {
		t.Errorf("the URL's query has the wrong response headers: %v", query)
	}
	response, err := http.Get(signed)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if body, _ := io.ReadAll(response.Body); string(body) != "a movie" || response.Header.Get("Content-Type") != "video/mp4" {
		t.Errorf("the download returned status %s, headers %v and body %q, want the video", response.Status, response.Header, body)
	}
	if signed, _, err := s.Presign(t.Context(), a, "boat.mp4", time.Now().Add(time.Second/2)); err == nil {
		t.Errorf("signed for less than a second: %s", signed)
	}
}

func TestPresign_TemporaryCredentials(t *testing.T) {
	server := blobtest.NewS3(t)
	for name, c := range map[string]struct{ first, second, requested, want time.Duration }{ // all in minutes
		"shortened": {10, 60, 120, 10}, "refreshed": {2, 60, 120, 60}, "sufficient": {3, 60, 2, 2}, "refused": {2, 2, 120, 0},
	} {
		s, err := Open(t.Context(), server.URL)
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		now := time.Now()
		next := c.first
		var client *s3.Client
		signer, _ := s.signer()
		signer.As(&client)
		*client.Options().Credentials.(*aws.CredentialsCache) = *aws.NewCredentialsCache(aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) {
			defer func() { next = c.second }()
			return aws.Credentials{AccessKeyID: "test", SecretAccessKey: "test", CanExpire: true, Expires: now.Add(next * time.Minute)}, nil
		}))
		_, expires, err := s.Presign(t.Context(), gang.Artifact{Key: "a.mp4"}, "a.mp4", now.Add(c.requested*time.Minute))
		if early := now.Add(c.want * time.Minute).Sub(expires); (err != nil) != (c.want == 0) || err == nil && (early < 0 || early > 2*time.Second) {
			t.Errorf("%s: wrong outcome: the URL lasts %v, and the error is %v", name, expires.Sub(now), err)
		}
	}
}

func TestCanPresign_OnlyS3WithCredentials(t *testing.T) {
	for storeURL, want := range map[string]bool{"s3://videos?region=x": true, "s3://videos?anonymous=true": false, "file:///blobs": false} {
		if CanPresign(storeURL) != want {
			t.Errorf("CanPresign(%s) is wrong, want %t", storeURL, want)
		}
	}
}

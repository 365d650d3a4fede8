package e2e

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	nomadapi "github.com/hashicorp/nomad/api"
	gocloud "gocloud.dev/blob"
	"gocloud.dev/blob/s3blob"

	"github.com/gangd/gangd/internal/auth/tlsconfig"
)

// loadCredentials gives the commands and the API client the operator's credentials.
func (c *testCluster) loadCredentials() {
	c.t.Helper()
	env, err := exec.Command("bash", "-c", `source "$0" && env -0`, filepath.Join(c.dir, "env")).Output()
	must(c.t, err)
	c.env = strings.Split(strings.TrimRight(string(env), "\x00"), "\x00")
	c.gangdURL = c.getenv("GANGD_ADDR")

	token, err := os.ReadFile(c.getenv("GANGD_TOKEN_FILE"))
	must(c.t, err)
	c.client.Transport = tokenTransport{strings.TrimSpace(string(token)), c.anonymousTransport()}
}

func (c *testCluster) nomadConfig(address string) *nomadapi.Config {
	return &nomadapi.Config{
		Address: address, Namespace: c.getenv("NOMAD_NAMESPACE"), SecretID: c.getenv("NOMAD_TOKEN"),
		TLSConfig: &nomadapi.TLSConfig{CACert: c.getenv("NOMAD_CACERT"), ClientCert: c.getenv("NOMAD_CLIENT_CERT"), ClientKey: c.getenv("NOMAD_CLIENT_KEY")},
	}
}

func (c *testCluster) getenv(name string) string { return process{env: c.env}.getenv(name) }

// anonymousTransport trusts the cluster's CA, and presents no credentials.
func (c *testCluster) anonymousTransport() *http.Transport {
	c.t.Helper()
	config, err := tlsconfig.Files{CA: c.getenv("GANGD_CACERT")}.Client("")
	must(c.t, err)
	transport := &http.Transport{TLSClientConfig: config, MaxIdleConnsPerHost: 64}
	c.t.Cleanup(transport.CloseIdleConnections)
	return transport
}

// tokenTransport adds a bearer token to each request.
type tokenTransport struct {
	token string
	next  http.RoundTripper
}

func (t tokenTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+t.token)
	return t.next.RoundTrip(r)
}

// stopS3 kills the S3 server. It is restarted when the test ends, unless startS3 was called earlier.
func (c *testCluster) stopS3() {
	c.t.Helper()
	c.t.Cleanup(c.startS3)
	c.controlAgent("kill", "s3")
}

// startS3 starts the S3 server, unless it is running, and waits until it stores objects.
func (c *testCluster) startS3() {
	c.t.Helper()
	c.controlAgent("start", "s3")
	bucket := c.bucket()
	defer bucket.Close()
	c.eventually(2*waitTimeout, "S3 accepts writes", func() string {
		// The test's context is already cancelled when cleanups run.
		ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
		defer cancel()
		if err := bucket.WriteAll(ctx, "e2e-probe", []byte("probe"), nil); err != nil {
			return err.Error()
		}
		return ""
	})
}

// bucket opens the blob store, bypassing gangd. The caller closes it.
func (c *testCluster) bucket() *gocloud.Bucket {
	c.t.Helper()
	u, err := url.Parse(c.blobURL)
	must(c.t, err)
	if u.Scheme != s3blob.Scheme {
		bucket, err := gocloud.OpenBucket(context.Background(), c.blobURL)
		must(c.t, err)
		return bucket
	}
	bucket, err := s3blob.OpenBucket(context.Background(), s3.New(s3.Options{
		Region: "us-east-1", BaseEndpoint: aws.String(u.Query().Get("endpoint")), UsePathStyle: true,
		Credentials: aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) {
			return aws.Credentials{AccessKeyID: c.getenv("AWS_ACCESS_KEY_ID"), SecretAccessKey: c.getenv("AWS_SECRET_ACCESS_KEY")}, nil
		}),
	}), u.Host, nil)
	must(c.t, err)
	return bucket
}

// objectKeys lists the keys below a folder of the blob store.
func (c *testCluster) objectKeys(folder string) (keys []string) {
	c.t.Helper()
	bucket := c.bucket()
	defer bucket.Close()
	for list := bucket.List(&gocloud.ListOptions{Prefix: folder + "/"}); ; {
		object, err := list.Next(c.t.Context())
		if err == io.EOF {
			return keys
		}
		must(c.t, err)
		keys = append(keys, object.Key)
	}
}
